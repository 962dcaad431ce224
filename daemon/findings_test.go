package daemon

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
)

func TestScrapesNeitherFloodTheLeaderNorWaitForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls, delay atomic.Int64
		v := newVerdicts(func(ctx context.Context) []*api.Finding {
			warden.Sleep(ctx, time.Duration(delay.Load()))
			return make([]*api.Finding, calls.Add(1)) // The length tells the verdicts apart.
		})
		go v.run(t.Context())
		want := func(when string, verdict int, wait time.Duration) {
			t.Helper()
			start := time.Now()
			if got := len(v.scrape()); got != verdict || time.Since(start) != wait {
				t.Errorf("scrape() %s = verdict %d after %s, want %d after %s", when, got, time.Since(start), verdict, wait)
			}
		}
		want("at first", 1, 0)
		want("again", 1, 0)
		time.Sleep(verdictPause)
		want("after the pause", 2, 0)
		time.Sleep(verdictPause)
		delay.Store(int64(3 * time.Second))
		want("with a slow leader", 2, verdictPatience)
		want("during a verdict", 2, verdictPatience)
		time.Sleep(15 * time.Second)
		want("at the next interval", 3, verdictPatience)

		before := v.duties(&Config{}).Scraped
		if time.Sleep(scrapedFor); !before || v.duties(&Config{}).Scraped {
			t.Errorf("Scraped = %t, and %t later; want it to end", before, v.duties(&Config{}).Scraped)
		}
	})
}
