package api_test

import (
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"warden/api"
)

// A zone's ranges behave like a set of ports, and each survives its text.
func TestOwnedPortsAreASet(t *testing.T) {
	ranges := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) *api.OwnedPorts {
		first := rapid.Uint32Range(65500, 65535).Draw(t, "first")
		return &api.OwnedPorts{First: first, Last: rapid.Uint32Range(first, 65535).Draw(t, "last")}
	}), 0, 3)
	rapid.Check(t, func(t *rapid.T) {
		var now *api.Owned
		for range 4 {
			remove, add := &api.Owned{PortRanges: ranges.Draw(t, "remove")}, &api.Owned{PortRanges: ranges.Draw(t, "add")}
			next, err := now.Changed(remove, add)
			if err != nil || next.Check() != nil {
				t.Fatalf("%v.Changed(%v, %v) = %v, %v", now, remove, add, next, err)
			}
			for port := uint32(65499); port <= 65536; port++ {
				if want := now.HasPort(port) && !remove.HasPort(port) || add.HasPort(port); next.HasPort(port) != want {
					t.Fatalf("%v.Changed(%v, %v) = %v, want port %d: %t", now, remove, add, next, port, want)
				}
			}
			for _, r := range next.GetPortRanges() {
				if got, err := api.ParseOwnedPorts(r.Text()); err != nil || !proto.Equal(got, r) {
					t.Fatalf("ParseOwnedPorts(%q) = %v, %v", r.Text(), got, err)
				}
			}
			now = next
		}
	})
}

func TestOwnedAsPeopleTypeIt(t *testing.T) {
	for text, want := range map[string]string{" Shop-* ": "shop-", "a": "a", "": "", "*": "", "-a": "", "a b": "", "a*b": ""} {
		if got, err := api.ParseNamePrefix(text); got != want || (err == nil) != (want != "") {
			t.Errorf("ParseNamePrefix(%q) = %q, %v, want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{" 80 - 90\r": "80-90", "443": "443", "0-9": "", "9-8": "", "1-65536": "", "80/tcp": "", "-": ""} {
		if got, err := api.ParseOwnedPorts(text); (err == nil) != (want != "") || err == nil && got.Text() != want {
			t.Errorf("ParseOwnedPorts(%q) = %v, %v, want %q", text, got, err, want)
		}
	}
}
