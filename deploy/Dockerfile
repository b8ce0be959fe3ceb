# SPDX-License-Identifier: Apache-2.0
#
# The context is the directory of a release: docker build -f deploy/Dockerfile -t evensong:local dist
FROM scratch
ARG TARGETARCH
ADD evensong-*-rootfs-${TARGETARCH}.tar.gz /
# A number, because runAsNonRoot of Kubernetes cannot check a name.
USER 4803:4803
ENV EVENSONG_STATE_DIR=/var/lib/evensong EVENSONG_RUNTIME_DIR=/run/evensong
EXPOSE 4803/tcp 4803/udp
# The port for etcd's clients is closed until the container gets EVENSONG_ETCD_LISTEN=:2379.
EXPOSE 2379/tcp
ENTRYPOINT ["/usr/bin/evensong"]
CMD ["serve"]
