package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard"
)

// recordingHost is a guarded daemon that passes on the token and the settings that it gets.
type recordingHost struct {
	api.UnimplementedLocalServer
	got chan *api.LocalJoinRequest
}

func (recordingHost) Info(context.Context, *api.InfoRequest) (*api.InfoReply, error) {
	return &api.InfoReply{NodeId: "n", ApplyVersion: warden.ApplyVersion, Guard: &api.HostGuard{Zone: "pci"}}, nil
}

func (h recordingHost) Join(_ context.Context, r *api.LocalJoinRequest) (*api.LocalJoinReply, error) {
	h.got <- r
	return &api.LocalJoinReply{}, nil
}

func (h recordingHost) SetGuard(_ context.Context, r *api.GuardSettings) (*api.HostGuard, error) {
	h.got <- &api.LocalJoinRequest{Guard: r}
	return &api.HostGuard{}, nil
}

func TestBoxesReachTheDaemon(t *testing.T) {
	host := recordingHost{got: make(chan *api.LocalJoinRequest, 1)}
	wardenctl := against(t, api.UnimplementedControlServer{}, host)
	keys, err := guard.NewKeys("pci")
	if err != nil {
		t.Fatal(err)
	}
	clearKey := string(keys.Encode())
	// more than a key file may have
	boxes := strings.Repeat("# w1.pem\nWDNBOX-1-p256-0123456789abcdef-AAAA\n", 2000)
	files := map[string]string{"boxes": boxes, "key": clearKey, "mixed": clearKey + "WDNBOX-1-a", "large": strings.Repeat("x", len(boxes))}
	for name, content := range files {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	keyFile, _ := filepath.Abs("key")
	keyFile, _ = filepath.EvalSymlinks(keyFile)
	join := "swarm join 192.0.2.1 --guard " + strings.Repeat("ab", 32)
	for _, c := range []struct{ line, token, keys, keyFile string }{
		{join + " --token-file boxes --guard-key boxes", boxes, boxes, ""},
		{join + " --token WDNBOX-1-a --guard-key key", "WDNBOX-1-a", clearKey, keyFile},
		{"swarm guard --key boxes", "", boxes, ""},
		{"swarm guard --key key", "", clearKey, keyFile},
	} {
		if code, out := wardenctl(strings.Fields(c.line)...); code != ui.ExitDone {
			t.Fatalf("%s = exit %d and %q, want success", c.line, code, out)
		}
		got := <-host.got
		if got.Token != c.token || string(got.Guard.Keys) != c.keys || got.Guard.KeyFile != c.keyFile {
			t.Errorf("%s sent %.60q, %.60q and the file %q, want %.60q, %.60q and %q",
				c.line, got.Token, got.Guard.Keys, got.Guard.KeyFile, c.token, c.keys, c.keyFile)
		}
	}
	for _, c := range [][2]string{
		{"swarm join --token-file large 192.0.2.1", "from large: it has more than 1024 bytes"},
		{"swarm guard --key large", "from large: it has more than 65536 bytes"},
		{"swarm guard --key mixed", "line 3 is not a zone key"},
	} {
		if code, out := wardenctl(strings.Fields(c[0])...); code == ui.ExitDone || !strings.Contains(out, c[1]) {
			t.Fatalf("%s = exit %d and %q, want %q", c[0], code, out, c[1])
		}
	}
}
