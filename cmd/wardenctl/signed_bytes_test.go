package main

import (
	"os"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
)

// TestSignedBytesStay checks that the same input gives the same order as in release 0.6. Other
// bytes would make an unchanged deploy ask for signatures and replace tasks, and signers with
// different releases would disagree. Never change a recorded hash.
func TestSignedBytesStay(t *testing.T) {
	const image = "registry.example/app@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	script, err := os.ReadFile("testdata/signed/orders.txt")
	if err != nil {
		t.Fatal(err)
	}
	stackFile, err := os.ReadFile("testdata/signed/stack.yml")
	if err != nil {
		t.Fatal(err)
	}
	k := newDesk(t)
	k.write("site", "one")
	k.write("stack.yml", strings.ReplaceAll(string(stackFile), "IMAGE", image))
	k.write("more.yml", "services:\n  app: {environment: {RELEASE: two}}\n")
	for line := range strings.Lines(strings.ReplaceAll(string(script), "IMAGE", image)) {
		switch word, rest, _ := strings.Cut(strings.TrimSpace(line), " "); word {
		case "signs":
			k.signs(rest, "")
		case "passes":
			k.passes(rest, "")
		case "refuses":
			k.refuses(rest, "")
		case "order":
			service, want, _ := strings.Cut(rest, " ")
			if orders := k.orders(service); len(orders) == 0 {
				t.Errorf("service %s has no order, want %s", service, want)
			} else if got := orders[0].Hash.String(); got != want {
				t.Errorf("order of %s = %s, want %s:\n%s", service, got, want, prototext.Format(orders[0].Spec))
			}
		case "", "#":
		default:
			t.Fatalf("unknown line %q", line)
		}
	}
}
