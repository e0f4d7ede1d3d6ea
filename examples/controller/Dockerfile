FROM scratch
COPY controller /controller
USER 65534
ENTRYPOINT ["/controller"]
