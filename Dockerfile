# The image of the agent. docs/install.md explains how to build and run it.

FROM docker.io/library/rust:1.100-slim-bookworm AS build
RUN apt-get update && apt-get install --yes --no-install-recommends python3
WORKDIR /src
COPY . .
ARG SWIM_COMMIT
RUN cargo build --locked --release -p swim-agent && python3 packaging/licences.py /licences

FROM docker.io/library/debian:bookworm-slim
COPY --from=build /src/target/release/swim /usr/local/bin/swim
COPY --from=build /licences /usr/share/swim/licences
# A new volume takes the owner of the folder at which it is mounted.
RUN install -d -o 65534 -g 65534 /var/lib/swim
USER 65534:65534
EXPOSE 7946/tcp 7946/udp
ENTRYPOINT ["/usr/local/bin/swim"]
CMD ["agent"]
