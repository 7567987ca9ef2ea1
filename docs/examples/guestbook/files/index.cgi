#!/bin/sh
# The web program. POST adds the request's body as a row, and every request returns all rows.
if [ "$PATH_INFO" = /healthz ]; then
  printf 'Content-Type: text/plain\r\n\r\nok\n'
  exit
fi
message='' insert=''
if [ "$REQUEST_METHOD" = POST ]; then
  message=$(head -c "${CONTENT_LENGTH:-0}")
  insert="INSERT INTO entries (message) VALUES (:'message');"
fi
status='200 OK'
rows=$(echo "$insert SELECT message FROM entries ORDER BY id" |
  psql --quiet --no-align --tuples-only --set ON_ERROR_STOP=1 --set message="$message" 2>&1) ||
  status='503 Service Unavailable'
printf 'Status: %s\r\nContent-Type: text/plain; charset=utf-8\r\n\r\n%s\n' "$status" "$rows"
