package daemon

import (
	"context"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/policy"
)

const (
	// verdictPause is the least time between two verdicts. A manager asks the leader for each one,
	// and whoever reaches the metrics port can ask for one.
	verdictPause = 2 * time.Second
	// verdictPatience is how long a scrape waits for a new verdict before it takes the last one. A
	// silent leader must not make the scrape time out, because that would silence all alerts.
	verdictPatience = 500 * time.Millisecond
	verdictTimeout  = 10 * time.Second
	scrapedFor      = 10 * time.Minute // see api.ManagerDuties
)

// verdicts gives scrapes the findings that `wardenctl status` would print at this daemon's socket.
// Safe for concurrent use.
type verdicts struct {
	judge   func(context.Context) []*api.Finding
	asked   chan chan struct{} // run updates last, and then closes the channel that it received
	last    atomic.Pointer[[]*api.Finding]
	scraped atomic.Pointer[time.Time]
}

func newVerdicts(judge func(context.Context) []*api.Finding) *verdicts {
	v := &verdicts{judge: judge, asked: make(chan chan struct{})}
	v.last.Store(new([]*api.Finding))
	return v
}

// run makes the verdicts that scrapes ask for, until ctx ends.
func (v *verdicts) run(ctx context.Context) {
	var made time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case done := <-v.asked:
			if time.Since(made) >= verdictPause {
				v.last.Store(new(v.judge(ctx)))
				made = time.Now()
			}
			close(done)
		}
	}
}

// scrape returns the findings within verdictPatience.
func (v *verdicts) scrape() []*api.Finding {
	v.scraped.Store(new(time.Now()))
	done, late := make(chan struct{}), time.After(verdictPatience)
	select {
	case v.asked <- done:
		select {
		case <-done:
		case <-late:
		}
	case <-late:
	}
	return *v.last.Load()
}

// duties says whether the metrics are served and read.
func (v *verdicts) duties(cfg *Config) *api.ManagerDuties {
	at := v.scraped.Load()
	return &api.ManagerDuties{ServesMetrics: cfg.Metrics != "", Scraped: at != nil && time.Since(*at) < scrapedFor}
}

// findings makes the calls of `wardenctl status`, and judges the replies as that command does.
func (l *local) findings(ctx context.Context) []*api.Finding {
	ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	info, _ := l.Info(ctx, &api.InfoRequest{Facts: true}) // It never fails.
	var status *api.StatusReply
	var err error
	if _, m, _ := l.d.node.parts(); m != nil {
		self := &api.Actor{Kind: policy.KindUID, Name: strconv.Itoa(os.Getuid()), Via: info.NodeId}
		status, err = m.Control().As(self).Status(ctx, &api.StatusRequest{})
	} else if info.State == StateRunning && info.Role == api.Role_ROLE_MANAGER {
		err = warden.Errorf(warden.CodeUnavailable, "", "the manager has not started")
	}
	return clusterhealth.Judge(info, status, err, time.Now()).All
}
