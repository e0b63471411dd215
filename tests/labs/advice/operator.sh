# shellcheck shell=bash disable=SC2154 # advice-lab sets the variables
# The operator of advice-lab, who types on the machine `here`.

qctl() { on "$here" "$@"; }
ssh() { on "$1" "${@:3}"; }
type_in() { echo "$here# $1" && eval "$1"; }

# Runs a command that must print advice, and keeps its output. The advice of a failure must not be
# the same command, unless it says to wait.
ask() { # command line
  local command=${1##*| } advice
  command=qctl${command#*qctl}
  type_in "$1" >"$work/page" 2>&1 && { cat "$work/page"; return 0; }
  cat "$work/page"
  advice=$(sed -n '/^ *\(next\|NEXT\)/,$p' "$work/page")
  [[ -n $advice ]] || { echo "no advice"; return 1; }
  if grep -qE "$command(\$|;|   )|try again" <<<"$advice"; then grep -qE 'wait|once' <<<"$advice"; fi
}

# Types the command in the last output that matches the pattern. Further pairs of arguments fill in
# its placeholders.
follow() { # pattern, [placeholder, value]...
  local line
  line=$(tail -n +2 "$work/page" | grep -oE -m 1 -- "$1") || { cat "$work/page"; return 1; }
  shift
  while (($#)); do line=${line//"$1"/"$2"} && shift 2; done
  type_in "$line"
}
advises() { ask 'qctl status' && grep -qE -- "$1" "$work/page"; }

# Types the commands of one block in a section of the manual.
follow_manual() { # page, heading, number of the block
  local lines line
  mapfile -t lines < <(awk -v heading="## $2" -v wanted="$3" '
    /^## / { inside = $0 == heading }
    inside && /^```/ { open = !open; block += open; next }
    inside && open && block == wanted' "$manual/$1")
  ((${#lines[@]})) || return 1
  for line in "${lines[@]}"; do type_in "$line" || return 1; done
}
