# The image for nodes, sentinels, proxies, whole clusters (`up`), servers for tests (`faults`) and `form`.
# Build it from the project's folder:
#
#     docker build -f deploy/image/Dockerfile -t trivet .
#
# If `make wheel` has compiled the current sources for the base image's Python, the build uses those wheels. Otherwise it
# compiles, which takes about three minutes. `--build-arg TRIVET_IMAGE=trivet:interpreted` skips the compilation, and
# `--build-arg TRIVET_TUNED=1` makes a tuned build, which takes several times as long.

# Without the name of a Debian release, the compiler and redis-cli would change to versions that no test has run.
ARG BASE=python:3.11-slim-bookworm

FROM ${BASE} AS installed
ARG TRIVET_IMAGE=trivet:latest
ARG TRIVET_TUNED=0
COPY . /source
# A copy from Windows can lack executable bits, and have CRLF: `git pull` applies .gitattributes only to changed files.
# Docker would copy and keep the compiler's files in `build` as part of the layer.
RUN cd /source \
    && grep -rIlZP '\r$' . | xargs -0r sed -i 's/\r$//' \
    && chmod 755 deploy/*.sh deploy/image/*.sh deploy/image/*.py \
    && chmod 644 deploy/image/*.conf \
    && deploy/image/install.sh \
    && rm -rf build

FROM ${BASE}
# Any user may create files in a new volume, for `--user`. A mounted directory is first given to the user trivet, who may
# run this one command as root, and also has the names of the users in the images of Redis and Valkey.
# The official base has no bytecode, which would double the CPU time of each start.
RUN useradd --system --user-group --home-dir /data --create-home trivet && chmod 1777 /data \
    && missing=$(command -v redis-cli >/dev/null || echo redis-tools; command -v doas >/dev/null || echo opendoas) \
    && ([ -z "$missing" ] \
        || (apt-get update -qq && apt-get install -qq --no-install-recommends $missing && rm -rf /var/lib/apt/lists/*)) \
    && for name in redis valkey; do \
        userdel $name 2>/dev/null; groupadd -f -o -g "$(id -g trivet)" $name \
        && useradd --system -o -u "$(id -u trivet)" -g $name --home-dir /data $name || exit; done \
    && echo 'permit nopass nolog trivet as root cmd /usr/bin/chown args -fhR trivet: /data' >/etc/doas.conf \
    && python3 -m compileall -q -j 0 -x '/(tests?|lib2to3|idlelib|tkinter|turtledemo|site-packages)/' \
        "$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')"
# TRIVET_FAULTS_URL is for `trivet fault` in a container that runs `faults`. Nothing listens there otherwise.
ENV PATH=/opt/trivet/bin:$PATH HOME=/data PYTHONUNBUFFERED=1 TRIVET_FAULTS_URL=http://127.0.0.1:6999
ENV TRIVET_PASSWORD_ALIASES="REDIS_PASSWORD VALKEY_PASSWORD"
# With this variable, `trivet status` and the other monitoring commands need no address.
ENV TRIVET_SERVERS=""
USER trivet
WORKDIR /data
VOLUME /data
EXPOSE 6379 16379 26379 7000-7005
HEALTHCHECK --interval=5s --timeout=15s --start-period=30s --retries=5 CMD ["trivet-health"]
ENTRYPOINT ["trivet-entrypoint"]
CMD ["up"]
# These come last, so that all builds share the steps above.
COPY --from=installed /source/deploy/image/*.conf /etc/trivet/
COPY --from=installed /opt/trivet /opt/trivet
