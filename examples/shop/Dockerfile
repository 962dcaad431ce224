# The example program needs only Perl and psql, and the database's image has both.
FROM postgres:15
ARG RELEASE
ENV RELEASE=$RELEASE
COPY web.pl migrate.sh schema.sql /
USER 1000
STOPSIGNAL SIGTERM
ENTRYPOINT ["perl", "/web.pl"]
