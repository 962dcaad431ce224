package stack

import (
	"strings"
	"testing"
)

func writing(deploy, keys string) string {
	return "{volumes: {data: }, services: {a: {image: registry.test/a, volumes: [data:/data], " +
		"deploy: {" + deploy + "}, x-warden: {" + keys + "}}}}"
}

func TestKeysAboutWriters(t *testing.T) {
	w := newWorld(t)
	for file, want := range map[string]string{
		writing("", "exclusive_lease: 1s"):                                "x-warden.exclusive_lease [invalid] a lease of 1s is out of range",
		writing("", "exclusive: true, shared_writes: true"):               "x-warden.shared_writes [invalid] the service cannot both",
		writing("labels: {warden.exclusive: 'false'}", "exclusive: true"): "differs from the label warden.exclusive",
		writing("replicas: 2", ""):                                        "can get two writers on volume app_data",
	} {
		if got := w.plan(file, Options{}); len(got.Problems) != 1 || !strings.Contains(problemsOf(got), want) {
			t.Errorf("the problems of %s = %q, want only %q", file, problemsOf(got), want)
		}
	}
	w.deploy(writing("", ""), Options{})
	const keeps, replaces = "", "update service app_a (new tasks); "
	for _, step := range [][2]string{
		{"shared_writes: true", "update service app_a; shared_writes: false -> true"},
		{"exclusive: true", replaces + "exclusive: false -> true; shared_writes: true -> false"},
		{"", keeps}, // The docker command sends this spec.
		{"exclusive_lease: 60s", replaces + "lease: 0s -> 1m0s"},
		{"exclusive_lease: 60s", keeps},
		{"exclusive: false", replaces + "exclusive: true -> false; lease: 1m0s -> 0s"},
	} {
		same(t, "deploying "+step[0], w.deploy(writing("", step[0]), Options{}), step[1])
	}
}
