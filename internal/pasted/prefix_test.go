package pasted

import (
	"regexp"
	"testing"
)

func TestSecretPrefix(t *testing.T) {
	secret := map[string]bool{
		"WDNTKN-1-a": true, "WDNINV-1-a": true, "SWMTKN-1-a": true, "SWMKEY-1-a": true, "AGE-SECRET-KEY-PQ-1A": true,
		"age1public": false, "manager-1": false, "WDNKEY": false,
	}
	for _, f := range forms {
		secret[f.prefix+"1"] = true
	}
	pattern := regexp.MustCompile(SecretPrefix + `\d`)
	for text, want := range secret {
		if got := pattern.MatchString(text); got != want {
			t.Errorf("MatchString(%q) = %t, want %t", text, got, want)
		}
	}
}
