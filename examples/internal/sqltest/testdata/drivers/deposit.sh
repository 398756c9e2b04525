#!/bin/sh
# Usage: deposit.sh URL AMOUNT. Reads the balance, waits for a line of input, and writes the sum.
set -eu
balance=$(psql -XAtc 'SELECT balance FROM account' "$1")
echo "read $balance"
read -r _
psql -Xqc "UPDATE account SET balance = $((balance + $2))" "$1"
