# Image for a Shoal node. Build it from the repository root:
#     docker build -f deploy/Dockerfile -t shoal .
# Configure it with SHOAL_* variables or `shoal agent` flags. The /data volume holds the node's identity, so keep it
# across restarts and never share it.
# If you change the port with SHOAL_HTTP, also set SHOAL_HTTP_ADDR, which the health check uses.
# The image does not include the `discover` extra, so name the seeds with --join.
ARG BASE=python:3.15-slim

FROM ${BASE} AS build
# If a locked package has no wheel for BASE, pip says so in two lines. On a base with compilers, pass `:none:` instead.
ARG PIP_ONLY_BINARY=:all:
WORKDIR /source
RUN python3 -m venv /tools && python3 -m venv --without-pip /opt/shoal
COPY deploy/requirements.lock deploy/
RUN /tools/bin/pip --python /opt/shoal/bin/python3 install --no-cache-dir --no-compile --require-hashes --no-deps \
    -r deploy/requirements.lock
COPY . .
RUN /tools/bin/pip wheel --no-cache-dir --no-deps -w /wheel . \
    && /tools/bin/pip --python /opt/shoal/bin/python3 install --no-cache-dir --no-compile --no-deps /wheel/*.whl \
    && python3 deploy/bytecode.py /opt/shoal/lib/python*/site-packages

FROM ${BASE}
# The base image has no bytecode for the standard library, and the node's user cannot write any. Without this step,
# every start and every health check would compile it again.
COPY deploy/bytecode.py /tmp/
RUN python3 -B /tmp/bytecode.py "$(python3 -B -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')" \
    && rm /tmp/bytecode.py
COPY --from=build /opt/shoal /opt/shoal
# compose.yaml mounts the cluster's key file under /keys.
RUN ln -s /opt/shoal/bin/shoal /usr/local/bin/shoal \
    && groupadd --gid 10001 shoal \
    && useradd --uid 10001 --gid shoal --home-dir /data --no-create-home --shell /usr/sbin/nologin shoal \
    && install --directory --owner shoal --group shoal --mode 700 /data /keys
ENV SHOAL_DATA_DIR=/data SHOAL_JOIN_REQUIRES_TOKEN=true SHOAL_STOP_GRACE=30s
USER 10001:10001
VOLUME /data
EXPOSE 7946/tcp 7946/udp 4646/tcp
HEALTHCHECK --interval=30s --timeout=5s --start-period=30s CMD ["shoal", "health", "--live"]
ENTRYPOINT ["shoal"]
CMD ["agent"]
