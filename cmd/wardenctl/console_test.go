package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// What a command waits for is said after a while, and not when it has come.
func TestNoteAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			waits time.Duration
			want  string
		}{{time.Second, ""}, {3 * time.Second, "wardenctl: note: waiting\n"}} {
			var stderr strings.Builder
			stop := (&console{stderr: &stderr}).noteAfter(2*time.Second, "waiting")
			time.Sleep(c.waits)
			stop()
			if stderr.String() != c.want {
				t.Errorf("after %s: %q, want %q", c.waits, stderr.String(), c.want)
			}
		}
	})
}
