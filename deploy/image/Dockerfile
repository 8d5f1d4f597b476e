# The image for nodes, sentinels, proxies, whole clusters (`up`), servers for tests (`faults`) and `form`.
# Build it from the project's folder:
#
#     docker build -f deploy/image/Dockerfile -t trivet .
#
# If `make wheel` has compiled the present sources for the base image's Python, the build uses those wheels, and needs no
# network. Otherwise it compiles, which takes some minutes. With `--build-arg TRIVET_TUNED=1` it makes a tuned build,
# as for a release, which takes several times as long.
ARG BASE=python:3.11-slim

FROM ${BASE} AS installed
ARG TRIVET_TUNED=0
COPY . /source
RUN sh /source/deploy/image/install.sh

FROM ${BASE}
RUN useradd --system --user-group --home-dir /data --create-home trivet \
    && (command -v redis-cli >/dev/null \
        || (apt-get update -qq && apt-get install -qq --no-install-recommends redis-tools && rm -rf /var/lib/apt/lists/*))
COPY --from=installed /opt/trivet /opt/trivet
COPY deploy/image/node.conf deploy/image/sentinel.conf /etc/trivet/
ENV PATH=/opt/trivet/bin:$PATH PYTHONUNBUFFERED=1
# For `trivet fault` in a container that runs `faults`. Nothing listens there otherwise.
ENV TRIVET_FAULTS_URL=http://127.0.0.1:6999
USER trivet
WORKDIR /data
VOLUME /data
EXPOSE 6379 16379 26379 7000-7005
HEALTHCHECK --interval=5s --timeout=15s --start-period=30s --retries=5 CMD ["trivet-health"]
ENTRYPOINT ["trivet-entrypoint"]
CMD ["up"]
