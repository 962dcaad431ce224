package shares

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
)

// heldMax is how many shares a Collector holds: all shares of a key, and two forged ones. The limit
// bounds the search to 462 subsets for each new share.
const heldMax = warden.SharesMax + 2

// Collector takes shares until they make their key. It is not safe for concurrent use.
type Collector struct {
	Kind Kind
	// KeyID names the wanted key. If KeyID is empty, the first share sets it.
	KeyID string
	// Record is optional. With the record of the key, a forged share is refused at once. Without
	// the record, a forged share is held, and the key appears when enough true shares have arrived.
	Record *api.KeyShares

	held []Share
}

// Combined is a key that was put together from shares.
type Combined struct {
	Key     sensitive.Bytes // the key's text form, which the caller wipes
	Numbers []uint32        // the shares that made the key, in ascending order
	Forged  []uint32        // the shares that were held and do not fit
}

// Add takes the text of one share, and does not retain text. It returns nil while more shares are
// needed. When Add returns the key, the collector has wiped its shares. An error leaves the
// collector as it was.
//
// Errors: CodeInvalid for a mistyped share; CodeWrongUnlock for a foreign or forged share;
// CodeExists for a repeated share; CodeTooLarge if too many shares do not fit.
func (c *Collector) Add(text []byte) (_ *Combined, err error) {
	s, err := Parse(text)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			s.Wipe()
		}
	}()
	if _, err := s.Check(c.Kind.Purpose, cmp.Or(c.KeyID, s.KeyID), c.Record); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(c.held, func(h Share) bool { return h.digest == s.digest }) {
		return nil, warden.Hint(warden.Errorf(warden.CodeExists, "", "share %d was given already; the count stays at %s", s.Number, Describe(c.Progress())), "give the share of another holder")
	}
	if len(c.held) == heldMax {
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "%d shares have not made the key, so several of them are forged", heldMax), "start again with shares that you trust")
	}
	key, used, err := c.search([]Share{s}, c.held)
	if err != nil {
		return nil, err
	}
	c.KeyID, c.held = s.KeyID, append(c.held, s)
	if used == nil {
		return nil, nil
	}
	defer c.Wipe()
	// If another held share were true, the key would have appeared one share earlier.
	forged := slices.DeleteFunc(slices.Clone(c.held), func(h Share) bool {
		return slices.ContainsFunc(used, func(u Share) bool { return u.digest == h.digest })
	})
	return &Combined{Key: key, Numbers: numbers(used), Forged: numbers(forged)}, nil
}

// search extends chosen with shares from rest until they make the key. used is nil if no subset
// does. A forged share may claim any threshold, and may have the same number as a true share.
func (c *Collector) search(chosen, rest []Share) (key sensitive.Bytes, used []Share, err error) {
	first := chosen[0]
	if len(chosen) == first.Threshold {
		id, key, err := c.Kind.combine(chosen)
		if err != nil || id != first.KeyID {
			key.Wipe()
			return key, nil, err
		}
		return key, chosen, nil
	}
	for i, s := range rest {
		if s.Threshold != first.Threshold || slices.ContainsFunc(chosen, func(h Share) bool { return h.Number == s.Number }) {
			continue
		}
		key, used, err = c.search(append(chosen, s), rest[i+1:])
		if used != nil || err != nil {
			break
		}
	}
	return key, used, err
}

// Progress returns the numbers of the held shares in ascending order, and how many shares make the
// key. Without a record, the newest share gives the threshold, and the threshold is 0 before that.
func (c *Collector) Progress() (held []uint32, threshold uint32) {
	if len(c.held) > 0 {
		threshold = uint32(c.held[len(c.held)-1].Threshold)
	} else if c.Record.GetKeyId() == c.KeyID {
		threshold = c.Record.GetThreshold()
	}
	return numbers(c.held), threshold
}

// Wipe forgets all shares. The collector can be used again.
func (c *Collector) Wipe() {
	for _, s := range c.held {
		s.Wipe()
	}
	c.held = nil
}

func numbers(some []Share) (all []uint32) {
	for _, s := range some {
		all = append(all, uint32(s.Number))
	}
	slices.Sort(all)
	return all
}

// Describe puts the result of Progress into words: "2 of 3 shares (numbers 1, 4)".
func Describe(held []uint32, threshold uint32) string {
	list := strings.ReplaceAll(strings.Trim(fmt.Sprint(held), "[]"), " ", ", ")
	switch {
	case len(held) == 0:
		return fmt.Sprintf("0 of %d shares", threshold)
	case len(held) == 1:
		return fmt.Sprintf("1 of %d shares (number %s)", threshold, list)
	case len(held) < int(threshold):
		return fmt.Sprintf("%d of %d shares (numbers %s)", len(held), threshold, list)
	}
	return fmt.Sprintf("%d shares (numbers %s), of which at least one is forged", len(held), list)
}
