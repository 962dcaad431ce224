// Command traefik is a reverse proxy that is made of Traefik's own packages: the Swarm provider,
// the parser and matcher of rules, and the load balancer. Go's reverse proxy forwards the requests,
// because Traefik's wrapper around it imports every other provider. It has no middlewares or TLS.
//
// The proxy reads /var/run/docker.sock and listens on port 8000. It is a module of its own, so that
// Warden's go.mod lacks Traefik's dependencies. `make traefik` builds it and runs TestTraefik.
package main

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httputil"
	"net/url"
	"reflect"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	zerologlog "github.com/rs/zerolog/log"
	ptypes "github.com/traefik/paerser/types"
	"github.com/traefik/traefik/v3/pkg/config/dynamic"
	"github.com/traefik/traefik/v3/pkg/middlewares/requestdecorator"
	httpmuxer "github.com/traefik/traefik/v3/pkg/muxer/http"
	"github.com/traefik/traefik/v3/pkg/provider/docker"
	"github.com/traefik/traefik/v3/pkg/safe"
	"github.com/traefik/traefik/v3/pkg/server/service/loadbalancer/wrr"
)

func main() {
	// The provider logs what it cannot read or use, and the test looks for these lines.
	zerolog.SetGlobalLevel(zerolog.WarnLevel)
	zerolog.DefaultContextLogger = &zerologlog.Logger

	var provider docker.SwarmProvider
	provider.SetDefaults()
	provider.ExposedByDefault = false
	provider.RefreshSeconds = ptypes.Duration(250 * time.Millisecond)
	if err := provider.Init(); err != nil {
		log.Fatal(err)
	}
	messages := make(chan dynamic.Message)
	if err := provider.Provide(messages, safe.NewPool(context.Background())); err != nil {
		log.Fatal(err)
	}

	// The proxy listens only after the provider's first answer, so a 404 means that no rule
	// matched.
	var routes atomic.Pointer[httpmuxer.Muxer]
	var last *dynamic.HTTPConfiguration
	for message := range messages {
		config := message.Configuration.HTTP
		if reflect.DeepEqual(config, last) {
			continue // A new balancer would start at its first server again.
		}
		last = config
		muxer, err := route(config)
		if err != nil {
			log.Fatal(err)
		}
		if routes.Swap(muxer) == nil {
			go serve(&routes) // ends with the process
		}
	}
}

func serve(routes *atomic.Pointer[httpmuxer.Muxer]) {
	decorator := requestdecorator.New(nil) // The rule Host needs it.
	log.Fatal(http.ListenAndServe(":8000", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		decorator.ServeHTTP(w, r, routes.Load().ServeHTTP)
	})))
}

// route returns a handler for the routers and services of a configuration.
func route(config *dynamic.HTTPConfiguration) (*httpmuxer.Muxer, error) {
	parser, err := httpmuxer.NewSyntaxParser()
	if err != nil {
		return nil, err
	}
	muxer := httpmuxer.NewMuxer(parser, nil)
	for name, router := range config.Routers {
		service := config.Services[router.Service]
		if service == nil || service.LoadBalancer == nil {
			return nil, fmt.Errorf("router %s: the service %s has no load balancer", name, router.Service)
		}
		balancer := wrr.New(service.LoadBalancer.Sticky, false)
		for _, server := range service.LoadBalancer.Servers {
			target, err := url.Parse(server.URL)
			if err != nil {
				return nil, fmt.Errorf("router %s: %w", name, err)
			}
			balancer.AddServer(server.URL, httputil.NewSingleHostReverseProxy(target), server)
		}
		if err := muxer.AddRoute(router.Rule, "v3", httpmuxer.GetRulePriority(router.Rule), docker.SwarmName, balancer); err != nil {
			return nil, fmt.Errorf("router %s: %w", name, err)
		}
	}
	return muxer, nil
}
