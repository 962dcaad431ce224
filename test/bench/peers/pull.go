package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

const (
	pullWork = "pull" // measures how long an update of the image leaves a service without an answer
	// The service's program listens on answerPort, and its node publishes that port.
	answerPort = 8000
	askPeriod  = 10 * time.Millisecond
	askLimit   = time.Second // for one request
)

// pullConfig is the part of a labConfig that only pullWork has.
type pullConfig struct {
	Takes time.Duration // how long the download of an image takes
	// A release serves for this long before the next update. Swarm records the end of an update
	// after 5 s, and refuses another update at that moment as "out of sequence".
	Steady time.Duration
}

// pull returns pullWork.
func (s sizes) pull(k *kit) work {
	const what = "no answer in an update of 1 replica, "
	return work{
		name: pullWork,
		by:   []string{first, "swarm"},
		rows: []row{
			{what: what + fmt.Sprintf("%.0f s to pull", s.download.Seconds()), unit: "s", against: "swarm"},
			{what: what + "image present", unit: "s", against: "swarm"},
		},
		do: func(ctx context.Context, by, dir string, add func(int, float64)) error {
			cfg := k.config(by, 1)
			cfg.Pull = &pullConfig{Takes: s.download, Steady: s.settle * 7 / 10}
			values, err := runLab(ctx, cfg, dir)
			for i, v := range values {
				add(i, v)
			}
			return err
		},
	}
}

// The functions below run in the lab.

// measurePull returns the values of the rows of pullWork. Both contestants get the same arguments
// from their own command lines, so each applies its defaults.
func (l *lab) measurePull(ctx context.Context) ([]float64, error) {
	const initial, present, absent = "1", "2", "3" // the releases
	if _, err := l.startOnEngine(ctx); err != nil {
		return nil, err
	}
	registry, err := serveRegistry(l.Probe, initial, present, absent)
	if err != nil {
		return nil, fmt.Errorf("starting the registry: %w", err)
	}
	for _, release := range []string{initial, present} {
		if err := l.preload(ctx, imageOf(release)); err != nil {
			return nil, err
		}
	}
	registry.throttle(l.Pull.Takes)

	// Swarm's routing mesh would need a kernel with IPVS.
	publish := fmt.Sprintf("mode=host,published=%d,target=%[1]d", answerPort)
	if _, err := l.ship(ctx, initial, "create", "--detach", "--name", "web", "--publish", publish, imageOf(initial)); err != nil {
		return nil, err
	}
	gaps := map[string]float64{}
	for _, release := range []string{present, absent} {
		before := registry.downloads.Load()
		gap, err := l.ship(ctx, release, "update", "--detach", "--image", imageOf(release), "web")
		if err != nil {
			return nil, err
		}
		if pulled := registry.downloads.Load() > before; pulled != (release == absent) {
			return nil, fmt.Errorf("the engine has pulled release %s: %t, want %t", release, pulled, !pulled)
		}
		gaps[release] = gap.Seconds()
	}
	return []float64{gaps[absent], gaps[present]}, nil
}

// ship runs a `service` command of the contestant under steady requests. It waits until the release
// has answered and has served for a while. It returns the longest time between two answers.
func (l *lab) ship(ctx context.Context, release string, args ...string) (time.Duration, error) {
	argv := []string{filepath.Join(filepath.Dir(l.Warden), "wardenctl"), "-H", "unix://" + l.socket(), "service"}
	if l.Runner == "swarm" {
		argv = []string{"docker", "-H", l.engine(), "service"}
	}
	cmd := exec.Command(argv[0], append(argv[1:], args...)...)
	cmd.Env = []string{"HOME=" + l.Dir} // Neither program finds a configuration there.

	ctx, cancel := context.WithTimeout(ctx, time.Minute+l.Pull.Takes)
	defer cancel()
	var c caller
	if args[0] == "update" {
		if c.ask(); c.last.IsZero() {
			return 0, errors.New("the service does not answer before its update")
		}
	}
	go c.keepAsking(ctx) // ends with ctx
	out, err := output(cmd)
	if err == nil {
		err = await(ctx, "release "+release+" answers", askPeriod, func(context.Context) (bool, error) {
			answer, _ := c.seen()
			return answer == release, nil
		})
	}
	if err == nil {
		err = pause(ctx, l.Pull.Steady)
	}
	if err != nil {
		return 0, fmt.Errorf("%s: %w\n%s", cmd, err, out)
	}
	_, gap := c.seen()
	return gap, nil
}

// caller asks the service which release it runs.
type caller struct {
	mu      sync.Mutex // guards the fields below
	answer  string
	last    time.Time     // when that answer came
	longest time.Duration // between two answers
}

// keepAsking starts a request every askPeriod. A request that hangs does not delay the next ones.
func (c *caller) keepAsking(ctx context.Context) {
	for pause(ctx, askPeriod) == nil {
		go c.ask() // ends within twice askLimit
	}
}

func (c *caller) ask() {
	conn, err := net.DialTimeout("tcp", fmt.Sprint(bridge, ":", answerPort), askLimit)
	if err != nil {
		return
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(askLimit))
	line, _ := io.ReadAll(conn)
	answer, whole := bytes.CutSuffix(line, []byte("\n"))
	if !whole {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if !c.last.IsZero() {
		c.longest = max(c.longest, now.Sub(c.last))
	}
	c.answer, c.last = string(answer), now
}

// seen returns the last answer, and the longest time without one. That includes the present wait.
func (c *caller) seen() (answer string, gap time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answer, max(c.longest, time.Since(c.last))
}
