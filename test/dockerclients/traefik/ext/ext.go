// Package ext stands in for a module that is nested in Traefik's repository and is not published.
// Traefik embeds these types in its configuration, so that other editions can add fields.
package ext

// HTTP adds no fields to the configuration of HTTP.
type HTTP struct{}

// Router adds no fields to a router.
type Router struct{}
