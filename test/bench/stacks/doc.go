// Package stacks measures the deploy of a stack beside Docker Swarm, on this machine, in one run.
// Each cluster has a drained manager and a worker, on hosts that are network namespaces (test/bed).
package stacks
