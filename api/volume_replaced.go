package api

import (
	"time"

	"warden"
)

const (
	// ReplacedKept is how long a node keeps the data that a restore or a revert has replaced.
	ReplacedKept = 24 * time.Hour
	// ReplacedCopiesMax bounds the copies that a node keeps of one volume.
	ReplacedCopiesMax = 16
)

// Lists reports whether the request is present, and asks only for the list of copies.
func (r *ReplacedRequest) Lists() bool { return r != nil && len(r.Copies) == 0 }

// Check returns CodeInvalid if the request names too many copies.
func (r *ReplacedRequest) Check() error {
	// After a crash, a node may briefly have one copy more.
	if n := len(r.GetCopies()); n > ReplacedCopiesMax+1 || n > 1 && !r.GetDiscard() {
		return warden.Errorf(warden.CodeInvalid, "", "the request names too many copies of replaced data")
	}
	return nil
}

// Times returns the copies as users name them.
func (r *ReplacedRequest) Times() (times []string) {
	for _, ns := range r.GetCopies() {
		times = append(times, warden.FormatTime(time.Unix(0, ns)))
	}
	return times
}
