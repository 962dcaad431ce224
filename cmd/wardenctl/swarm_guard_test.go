package main

import (
	"testing"

	"warden/api"
)

func TestAManagerAddsNothingToAGuardedJoinCommand(t *testing.T) {
	for word, want := range map[string]bool{
		"192.0.2.1:2377": true, "[2001:db8::1]:2377": true, "m-1.example:2377": true, fakeToken: true,
		"--guard": false, "m1 --guard 00": false, "m1;true": false, "$(true)": false, "m1\ntrue": false, "m1#": false,
	} {
		for _, r := range []*api.CreateTokenReply{{Id: "t", Token: word}, {Id: "t", Token: fakeToken, Addresses: []string{word}}} {
			if err := checkPastable(r); (err == nil) != want {
				t.Errorf("checkPastable(%v) = %v, want success = %t", r, err, want)
			}
		}
	}
}
