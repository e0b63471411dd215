#!/bin/sh
# A fence agent for tests. The parameter `plug` names a file whose last line is "on" or "off".
# While PLUG.stuck exists, "off" fails. While PLUG.hangs exists, it waits for a child process.
while IFS='=' read -r name value; do
  case $name in
    action) action=$value ;;
    plug) plug=$value ;;
    password) password=$value ;;
  esac
done
if [ "$action" = metadata ]; then
  echo '<resource-agent><parameter name="plug"/><parameter name="password"/>'
  echo '<parameter name="baremetalsolution"/>'
  echo '<action name="off"/><action name="status"/></resource-agent>'
elif [ "$password" != right-horse ]; then
  echo "cannot log in with $password" >&2
  exit 1
elif [ "$action" = status ]; then
  [ "$(tail -n 1 "$plug")" = on ] || exit 2
elif [ -e "$plug.stuck" ]; then
  echo 'the relay is stuck' >&2
  exit 1
elif [ -e "$plug.hangs" ]; then
  trap '' TERM
  sleep 600 &
  echo $! >"$plug.hangs"
  wait
else
  echo "$action" >>"$plug"
fi
