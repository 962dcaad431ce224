#!/bin/sh
# An unlock program for Tang. Put in the URL and the thumbprint of your server.
case $1 in
wrap) exec clevis encrypt tang '{"url": "http://tang.example.com", "thp": "THUMBPRINT"}' ;;
unwrap) exec clevis decrypt ;;
esac
