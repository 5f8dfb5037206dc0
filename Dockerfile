ARG BUILDER=rust:1-bookworm
ARG BASE=debian:bookworm-slim

FROM ${BUILDER} AS build
# By default, the commit is read from .git.
ARG SENTINEL_COMMIT
WORKDIR /src
COPY . .
RUN cargo build --profile shipped --locked --package sentinel-node \
    && install -s target/shipped/sentinel-node /usr/local/bin/

# The user ID, working directory, command names and redis-cli match the redis image, so this one can replace it.
FROM ${BASE}
RUN groupadd --gid 999 redis && useradd --system --uid 999 --gid redis redis \
    && install -d -o redis -g redis /data \
    && apt-get update && apt-get install -y --no-install-recommends redis-tools && rm -rf /var/lib/apt/lists/* \
    && for name in sentinelctl redis-sentinel valkey-sentinel; do ln -s sentinel-node /usr/local/bin/$name; done
COPY --from=build /usr/local/bin/sentinel-node /usr/local/bin/
COPY deploy/container/ /usr/local/bin/
COPY deploy/sentinel.conf /etc/sentinel/
USER 999:999
WORKDIR /data
VOLUME /data
EXPOSE 26379 27379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["sentinel-node", "/etc/sentinel/sentinel.conf"]
