package daemon

import (
	"bytes"
	"context"
	"net/http"
	"sync"
	"time"

	"warden"
	"warden/internal/plainhttp"
	"warden/metrics"
)

// lists is where revocation lists are for.
var lists = plainhttp.Purpose{Name: "revocation lists", Flag: "--crl", Shows: "the serial numbers of the certificates of removed nodes"}

// showOutside serves what the configuration has shown to programs outside the cluster, until stop is called. Errors: CodeUsage, CodeUnavailable.
func (d *Daemon) showOutside(ctx context.Context) (stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	stop = func() { cancel(); all.Wait() }
	for _, s := range []struct {
		at      string
		purpose plainhttp.Purpose
		handler http.Handler
	}{
		{d.cfg.Metrics, metrics.Purpose, metrics.Handler(d.facts, d.logger.With("part", "metrics"))},
		{d.cfg.CRL, lists, d.revocationLists()},
	} {
		if s.at == "" {
			continue
		}
		logger := d.logger.With("part", s.purpose.Name)
		l, err := s.purpose.Listen(s.at, logger)
		if err != nil {
			stop()
			return nil, err
		}
		all.Go(func() { // ends with ctx
			if err := s.purpose.Serve(ctx, l, s.handler, logger); err != nil {
				logger.Error("stopped serving", "error", err)
			}
		})
	}
	return stop, nil
}

// listAge is how old a revocation list may be that is served again.
const listAge = 10 * time.Second

// revocationLists answers GET /issuing.crl and GET /root.crl in DER. Only a manager that is unlocked can.
func (d *Daemon) revocationLists() http.Handler {
	mux := http.NewServeMux()
	for path, root := range map[string]bool{"GET /issuing.crl": false, "GET /root.crl": true} {
		last := &revocationList{d: d, root: root}
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			der, err := last.get()
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			w.Header().Set("Content-Type", "application/pkix-crl")
			w.Write(der)
		})
	}
	return mux
}

// revocationList is the last list that was served.
type revocationList struct {
	d    *Daemon
	root bool

	mu     sync.Mutex // guards the rest, and is held while a list is made: others wait for it
	der    []byte
	err    error
	made   time.Time
	denied []byte // the sealed URI of an HSM that has refused its PIN
}

// get returns the list, made anew where it is older than listAge. Anybody can ask, so the failure of an HSM lasts as long, and a PIN that it has refused is not
// tried again: that would lock the HSM.
func (l *revocationList) get() ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.made) <= listAge {
		return l.der, l.err
	}
	l.d.mu.Lock()
	m := l.d.manager
	l.d.mu.Unlock()
	if m == nil {
		return nil, warden.Errorf(warden.CodeNotManager, "", "this daemon is no manager, or is locked")
	}
	uri := m.Store().View().Cluster().GetSealedRootKms()
	if len(uri) > 0 && bytes.Equal(uri, l.denied) {
		return nil, l.err
	}
	der, err := m.Keys().RevocationList(l.d.ctx, l.root)
	if err != nil && (!l.root || len(uri) == 0) { // no HSM was asked
		return nil, err
	}
	if l.der, l.err, l.made = der, nil, time.Now(); err != nil {
		l.d.logger.Error("failed to sign the revocation list of the root CA", "error", err)
		l.err = warden.Errorf(warden.CodeUnavailable, "", "the root CA has not signed its list: the log of this manager says why")
	}
	if warden.CodeOf(err) == warden.CodeDenied {
		l.denied = uri
	}
	return l.der, l.err
}
