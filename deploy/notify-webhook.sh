#!/bin/sh
# A notification script that posts one message for each finished failover. Install it on every sentinel's host, and add:
#
#     sentinel notification-script mymaster /usr/local/bin/notify-webhook.sh
#
# Put the URL into the file webhook-url in the sentinel's dir, readable by the sentinel's user only.

# Only the failover's leader runs its script for this event.
[ "$1" = +failover-summary ] || exit 0

text=$(printf 'Redis failover: %s' "$2" | sed 's/[\\"]/\\&/g')
# The URL is a secret, so it is not an argument. After status 1, the sentinel runs the script again.
printf 'url = "%s"\n' "$(head -n 1 webhook-url | tr -d '\r')" |
    curl --config - --fail --silent --show-error --max-time 20 --header 'Content-Type: application/json' --data-raw "{\"text\": \"$text\"}" || exit 1
