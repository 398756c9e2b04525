#!/bin/sh
# backup.sh FROM TO packs the folder FROM into TO, and keeps the last 14 archives there. It runs under conch once.
set -eu
from=$1 to=$2
[ -d "$to" ] || { echo "$to is not there: is it mounted?" >&2; exit 1; }

# The name is that of the period, so a second attempt replaces the first one's archive. The token keeps their files apart.
archive=$to/backup-${CONCH_PERIOD%%T*}.tar.gz
partial=$to/partial-$CONCH_TOKEN
trap 'rm -f "$partial"' EXIT
trap 'exit 143' TERM

tar -czf "$partial" -C "$from" .
mv "$partial" "$archive" # only a whole archive gets the name
printf '%s\n' "$to"/backup-*.tar.gz | sort -r | tail -n +15 | while IFS= read -r old; do rm -- "$old"; done
echo "saved ${archive##*/} under token $CONCH_TOKEN"
