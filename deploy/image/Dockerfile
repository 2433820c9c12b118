# Builds the image from source. From the repository's root:
#   docker build --file deploy/image/Dockerfile --tag chronik:0.3.0 .
#   docker build --file deploy/image/Dockerfile --target compat --tag chronik:0.3.0-compat .
# `cargo xtask dist` builds it without an engine; tests/install/image checks that the two agree.

ARG BUILDER=rust:1.100.1-bookworm
FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
RUN cargo build --locked --profile dist --package chronik-cli --features chronik-cli/otlp,chronik-cli/tables
RUN mkdir /doc /layer \
 && cp -R LICENSE docs /doc \
 && deploy/image/layer.sh target/dist/chronik /doc /layer.tar \
 && tar --extract --numeric-owner --file /layer.tar --directory /layer

FROM build AS build-compat
RUN mkdir /compat \
 && deploy/image/compat/download.sh "$(dpkg --print-architecture)" /packages \
 && deploy/image/layer.sh target/dist/chronik /doc /compat.tar /packages \
 && tar --extract --numeric-owner --file /compat.tar --directory /compat

FROM scratch AS compat
COPY --from=build-compat /compat /
USER 1000:1000
WORKDIR /home/appuser
ENV PATH=/usr/bin CHRONIK_CONTAINER=true CHRONIK_CONTAINER_COMPAT=true
EXPOSE 9092
VOLUME ["/var/lib/chronik", "/tmp"]
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 CMD ["/usr/bin/chronik", "health"]
CMD ["/usr/bin/chronik", "start"]

FROM scratch AS minimal
COPY --from=build /layer /
USER 1000:1000
ENV PATH=/usr/bin CHRONIK_CONTAINER=true
EXPOSE 9092
VOLUME ["/var/lib/chronik", "/tmp"]
HEALTHCHECK --interval=5s --timeout=10s --start-period=60s --retries=3 CMD ["/usr/bin/chronik", "health"]
ENTRYPOINT ["/usr/bin/chronik"]
CMD ["start"]
