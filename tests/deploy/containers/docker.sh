# Sourced by sandbox.sh: starts a Docker engine with Compose, and loads the images.
mkdir -p .docker/cli-plugins
ln -s "$(command -v docker-compose)" .docker/cli-plugins/
echo '{}' >dockerd.json
start dockerd --config-file dockerd.json --init-path "$(command -v tini-static)" --exec-opt native.cgroupdriver=cgroupfs
retry docker info
for archive in "${archives[@]}"; do
    docker load --input "$archive"
done
