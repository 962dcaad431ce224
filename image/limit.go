package image

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"
)

// limit is the error for an answer that asks the client to slow down. The library never sees such
// an answer, because it would repeat the request regardless of Retry-After.
type limit struct {
	status int
	after  time.Duration // from Retry-After; 0 if the answer has none
}

func (l *limit) Error() string {
	if l.status == http.StatusTooManyRequests {
		return "it limits the number of pulls"
	}
	return fmt.Sprintf("it is busy (HTTP status %d)", l.status)
}

// limitOf returns the limit that an answer sets, or nil.
func limitOf(a *http.Response) *limit {
	after := retryAfter(a.Header, time.Now())
	if a.StatusCode == http.StatusTooManyRequests || a.StatusCode >= 500 && after > 0 {
		return &limit{a.StatusCode, after}
	}
	return nil
}

// retryAfter reads the header Retry-After, which holds seconds or a date (RFC 9110, section
// 10.2.3). It returns 0 if the header is missing or malformed. A date is compared with the server's
// own clock if the answer has a Date.
func retryAfter(h http.Header, now time.Time) time.Duration {
	value := h.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil || errors.Is(err, strconv.ErrRange) {
		return time.Duration(min(seconds, math.MaxInt32)) * time.Second
	}
	at, err := http.ParseTime(value)
	if err != nil {
		return 0
	}
	if sent, err := http.ParseTime(h.Get("Date")); err == nil {
		now = sent
	}
	return max(0, at.Sub(now))
}
