# The smallest app: a web server with one page.
#   steppe deploy examples/site
FROM busybox:1
COPY index.html /site/
EXPOSE 80
# As the first process of a container, httpd ignores SIGTERM.
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-v", "-h", "/site"]
