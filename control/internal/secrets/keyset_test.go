package secrets

import (
	"bytes"
	"testing"

	"warden/secrets"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// After a rotation, no value may be sealed with the keyset that was parsed before.
func TestParseKeysetFollowsARotation(t *testing.T) {
	for i := range 3 {
		made, err := secrets.NewKeyset()
		if err != nil {
			t.Fatal(err)
		}
		stored, _ := made.Bytes()
		for range 2 {
			parsed, err := parseKeyset(stored)
			if err != nil {
				t.Fatal(err)
			}
			if got, err := parsed.Bytes(); err != nil || !bytes.Equal(got, stored) {
				t.Errorf("parseKeyset(keyset %d) = another keyset, %v", i, err)
			}
		}
	}
}
