// Package images measures how long a node takes to have an image from a file: the package image,
// which the process executor uses, and `docker load` into a Docker Engine of its own, in turns. The
// image is one of Debian's packages: PostgreSQL, nginx, Redis and Python.
//
//	go test ./test/bench/images -run '^$' -bench . -benchtime 5x
//
// It needs root, dockerd, debootstrap and Debian's package servers. WARDEN_BENCH_ROOT names a
// folder that debootstrap has filled, to do it once.
package images
