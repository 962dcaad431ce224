package main

import (
	"strings"
	"testing"
)

func TestParsePorts(t *testing.T) {
	for args, want := range map[string]string{
		"80 53/UDP 443/tcp": "80/tcp 53/udp 443/tcp", "65534-65535/udp": "65534/udp 65535/udp",
		"0": "", "65536": "", "9-8": "", "80/sctp": "", "http": "", "80-": "",
	} {
		ports, err := parsePorts(strings.Fields(args))
		var got []string
		for _, p := range ports {
			got = append(got, p.Text())
		}
		if strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("parsePorts(%s) = %q, %v; want %q", args, got, err, want)
		}
	}
}
