package main

import (
	"strings"
	"testing"

	"warden"
	"warden/daemon"
)

func TestDiscoveryFlags(t *testing.T) {
	for o, want := range map[discoveryOptions]string{
		{}: "", {"192.0.2.1,192.0.2.2", "token"}: "",
		{"", "token"}: "where to find a manager", {"192.0.2.1", "WDNTKN-1-hunter2"}: "is a token", {"192.0.2.1", "-"}: "standard input",
		{"WDNTKN-1-hunter2", ""}: "--discovery", {"etcd://u:hunter2@192.0.2.1", ""}: "no credentials",
	} {
		var cfg daemon.Config
		err := o.configure(&cfg)
		if want == "" && (err != nil || (cfg.Discovery == nil) != (o.url == "") || !strings.HasSuffix(cfg.JoinTokenFile, o.tokenFile)) ||
			want != "" && (warden.CodeOf(err) != warden.CodeUsage || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("configure(%q) = %v, want the error %q", o, err, want)
		}
	}
}
