apiVersion: v2
name: guestbook
description: PostgreSQL on a persistent volume, and a web program that serves its rows over HTTPS.
version: 1.0.0
