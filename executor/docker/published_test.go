package docker_test

import (
	"strings"
	"testing"

	"warden/executor/conformance"
	"warden/executor/docker"
)

func TestPublished(t *testing.T) {
	t.Parallel()
	l := engineLab(t)
	h := l.conforms(t)
	h.Named = func(_ *testing.T, name string) string { return l.keep(name) }
	conformance.RunPublished(t, l.executor(t, tasksDir(t)), h, false)
}

// TestProxyErrors checks that the refusal of an engine's proxy does not read as the registry's.
func TestProxyErrors(t *testing.T) {
	for text, want := range map[string]string{
		`Get "https://registry-1.docker.io/v2/": Forbidden`:                                                     "proxy forbids",
		`failed to do request: Head "https://registry.example/v2/a/manifests/1": Proxy Authentication Required`: "proxy requires a login",
		`Get "https://registry.example/v2/": proxyconnect tcp: dial tcp: lookup proxy.example: no such host`:    "proxy cannot be reached",
		`unexpected status from HEAD request to https://registry.example/v2/a/manifests/1: 403 Forbidden`:       "or requires a login",
	} {
		if _, says := docker.RegistryError(text); !strings.Contains(says, want) {
			t.Errorf("registryError(%s) = %q, want %q", text, says, want)
		}
	}
}
