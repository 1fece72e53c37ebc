# A single-node development cluster with gVisor; see container.md in the manual.
# Build it in a directory that has the two Debian packages of one release.

FROM debian:12-slim AS unpacked
COPY holdfast*.deb /packages/
RUN for name in holdfast holdfast-gvisor; do \
      dpkg-deb --extract /packages/${name}_*_$(dpkg --print-architecture).deb /unpacked || exit; \
    done

FROM debian:12-slim
# The node needs the first two. Sandboxes without an image of their own get all of these programs.
RUN apt-get update && \
    apt-get install -y --no-install-recommends ca-certificates e2fsprogs curl python3 && \
    rm -rf /var/lib/apt/lists/*
COPY --from=unpacked /unpacked/usr /usr
ENV HOLDFAST_DATA=/var/lib/holdfast HOLDFAST_NAME=container HOLDFAST_LISTEN=0.0.0.0:7700 HOLDFAST_ADVERTISE=127.0.0.1:7700
# Workspaces need ext4, XFS or Btrfs, and the container's own root is an overlay.
VOLUME /var/lib/holdfast
ENTRYPOINT ["holdfast"]
CMD ["dev"]
