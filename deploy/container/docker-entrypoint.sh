#!/bin/sh
# As in the redis image, a configuration file or an option stands for the server's arguments.
case ${1:-} in -* | *.conf) set -- redis-sentinel "$@" ;; esac
exec "$@"
