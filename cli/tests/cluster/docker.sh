#!/bin/sh
# Imitates `docker` and `docker-compose` for one simulated host. The file `container` exists while
# the container runs. `docker.log` lists the calls, which block while `docker.hangs` exists.
cd "$QCTL_HOST_FILES" || exit
echo "$*" >>docker.log
while [ -e docker.hangs ]; do sleep 0.1; done
if [ "$1" = -f ]; then shift 2; fi
case $1 in
up) echo "1 shop_web_1" >container ;;
down | kill) rm -f container ;;
inspect) echo true ;;
ps) if [ "$2" = --all ]; then cat container; elif [ -e container ]; then echo 1; fi ;;
esac
