// Package dockerclients tests Warden's Docker API with clients that others wrote: the docker
// command, python3-docker, Ansible, Prometheus and Traefik. The docker command also runs against a
// real Swarm, and the outputs are compared. The package has no code of its own.
package dockerclients
