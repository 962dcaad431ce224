package backoff_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/internal/backoff"
)

var errDown = warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "it is down"), "start it")

// node counts the attempts for each image.
type node struct {
	backoff.Registries
	t     *testing.T
	tries map[string]int
}

func run(t *testing.T, f func(*testing.T, *node)) {
	synctest.Test(t, func(t *testing.T) { f(t, &node{t: t, tries: map[string]int{}}) })
}

// pull asks for an image, and does not wait for a pause to end. If Do makes an attempt, the attempt
// returns outcome.
func (n *node) pull(image string, outcome error) error {
	return n.Do(n.t.Context(), backoff.Pull{Registry: "r", Image: image}, func() error { n.tries[image]++; return outcome })
}

func (n *node) total() (sum int) {
	for _, tries := range n.tries {
		sum += tries
	}
	return sum
}

func TestLimitHoldsAllImages(t *testing.T) {
	for after, want := range map[time.Duration]time.Duration{90 * time.Second: 90 * time.Second, 1000 * time.Hour: time.Hour} {
		run(t, func(t *testing.T, n *node) {
			n.pull("a", &backoff.Failure{Err: errDown, Limit: true, After: after})
			time.Sleep(want - time.Second)
			err := n.pull("b", nil)
			if warden.CodeOf(err) != warden.CodeUnavailable || warden.HintOf(err) != "start it" ||
				!strings.Contains(err.Error(), "it is down; the next attempt is in 1s") {
				t.Errorf("Do() a second before the limit ends = %v, want the reason and the rest of the pause", err)
			}
			for _, p := range []backoff.Pull{{Registry: "other", Image: "a"}, {Registry: "r", User: "ci", Image: "a"}} {
				if err := n.Do(t.Context(), p, func() error { return nil }); err != nil {
					t.Errorf("Do(%+v) = %v, want no pause", p, err)
				}
			}
			time.Sleep(time.Second)
			if err := errors.Join(n.pull("b", nil), n.pull("a", nil)); err != nil {
				t.Errorf("Do() after %s = %v", want, err)
			}
		})
	}
}

// The failed images of a registry share one attempt after each pause, however many tasks ask. Each
// image gets its turn.
func TestImagesShareThePause(t *testing.T) {
	for costly, most := range map[bool]int{false: 5 + 6*60 + 8, true: 5 + 6*6 + 5} {
		run(t, func(t *testing.T, n *node) {
			for second := range 6 * 3600 {
				n.pull("eager", &backoff.Failure{Err: errDown, Costly: costly})
				if second%30 == 0 {
					n.pull(fmt.Sprint(second/30%4), &backoff.Failure{Err: errDown, Costly: costly})
				}
				time.Sleep(time.Second)
			}
			if n.total() > most {
				t.Errorf("costly = %t: %d attempts in 6 hours, want at most %d", costly, n.total(), most)
			}
			for image, tries := range n.tries {
				if tries < 3 {
					t.Errorf("costly = %t: image %s had %d attempts of %v, want its share", costly, image, tries, n.tries)
				}
			}
			if err := n.pull("new", nil); err != nil {
				t.Errorf("Do() of an image that has not failed = %v", err)
			}
			time.Sleep(20 * time.Minute)
			if err := errors.Join(n.pull("0", nil), n.pull("1", nil), n.pull("eager", nil)); err != nil {
				t.Errorf("Do() after a success = %v, want no pause", err)
			}
		})
	}
}

func TestOtherErrorsCauseNoPause(t *testing.T) {
	run(t, func(t *testing.T, n *node) {
		for range 3 {
			n.pull("missing", errDown)
		}
		if n.total() != 3 {
			t.Errorf("3 calls made %d attempts", n.total())
		}
	})
}

func TestPatience(t *testing.T) {
	run(t, func(t *testing.T, n *node) {
		began, tries := time.Now(), 0
		n.Do(t.Context(), backoff.Pull{Patience: backoff.Patience}, func() error { tries++; return &backoff.Failure{Err: errDown, Retry: true} })
		if took := time.Since(began); tries != 5 || took != 7500*time.Millisecond {
			t.Errorf("Do() made %d attempts in %s, want 5 in 7.5s", tries, took)
		}
	})
}

// A download that began before a rate limit does not end the limit when it succeeds.
func TestLateSuccess(t *testing.T) {
	run(t, func(t *testing.T, n *node) {
		n.pull("slow", &backoff.Failure{Err: errDown})
		time.Sleep(time.Second)
		n.Do(t.Context(), backoff.Pull{Registry: "r", Image: "slow"}, func() error {
			n.pull("b", &backoff.Failure{Err: errDown, Limit: true, After: time.Minute})
			return nil
		})
		if err := n.pull("c", nil); err == nil {
			t.Error("Do() during the limit = nil")
		}
	})
}

func TestForget(t *testing.T) {
	run(t, func(t *testing.T, n *node) {
		full := errors.New("the disk is full")
		n.pull("a", &backoff.Failure{Err: full, Costly: true})
		n.pull("b", &backoff.Failure{Err: errDown, Costly: true})
		n.Forget(full)
		if b, a := n.pull("b", nil), n.pull("a", nil); a != nil || b == nil {
			t.Errorf("Do() after Forget = %v for a and %v for b, want only b to wait", a, b)
		}
	})
}
