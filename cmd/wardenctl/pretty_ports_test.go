package main

import (
	"bytes"
	"strings"
	"testing"

	"warden/api"
	"warden/dockerview"
)

func TestPrettyShowsRangesOfPorts(t *testing.T) {
	ports, err := parsePorts([]string{"21:21", "1000-1099:2000-2099", "1100-1199:80", "1200-1201:80/udp"})
	if err != nil {
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := writeObjects(&out, []dockerview.Object{dockerview.Service(&api.Service{Ports: ports}, &api.Rollout{})}, prettyFormat, serviceFacts...); err != nil {
		t.Fatal(err)
	}
	var got []string
	for line := range strings.Lines(out.String()) {
		if _, value, ok := strings.Cut(line, "Port:"); ok {
			got = append(got, strings.TrimSpace(value))
		}
	}
	if want := "21 21 1000-1099 2000-2099 1100-1199 80 1200-1201 80"; strings.Join(got, " ") != want {
		t.Errorf("inspect --pretty shows the published and target ports %q, want %q", got, want)
	}
}
