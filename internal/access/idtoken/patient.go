package idtoken

import (
	"math/rand/v2"
	"net/http"
	"time"

	"warden"
	"warden/internal/backoff"
)

const (
	limitedTries = 3
	limitedPause = 500 * time.Millisecond // if the answer names no time
)

// patient repeats a request that the provider has turned away with the status 429. That is also
// safe for the exchange of a code, because the provider has not acted on the request.
type patient struct{ next http.RoundTripper }

func (p patient) RoundTrip(r *http.Request) (*http.Response, error) {
	for try := 1; ; try++ {
		answer, err := p.next.RoundTrip(r)
		if err != nil || answer.StatusCode != http.StatusTooManyRequests {
			return answer, err
		}
		repeatable := r.Body == nil || r.GetBody != nil
		if !repeatable || try == limitedTries {
			return answer, nil
		}
		answer.Body.Close()
		pause := max(backoff.RetryAfter(answer.Header, time.Now()), limitedPause/2+rand.N(limitedPause))
		// Retry before the deadline, even if Retry-After asks for a longer pause.
		if end, ok := r.Context().Deadline(); ok {
			pause = min(pause, time.Until(end)/2)
		}
		if !warden.Sleep(r.Context(), pause) {
			return nil, r.Context().Err()
		}
		if r.Body != nil {
			r = r.Clone(r.Context())
			r.Body, err = r.GetBody()
			if err != nil {
				return nil, err
			}
		}
	}
}
