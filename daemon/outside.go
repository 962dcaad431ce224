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

// lists describes the HTTP endpoint that serves revocation lists.
var lists = plainhttp.Purpose{Name: "revocation lists", Flag: "--crl", Shows: "the serial numbers of the certificates of removed nodes"}

// showOutside serves metrics and revocation lists to programs outside the cluster, at the
// configured addresses, until stop is called. Errors: CodeUsage, CodeUnavailable.
func (d *Daemon) showOutside(ctx context.Context) (stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var all sync.WaitGroup
	stop = func() { cancel(); all.Wait() }
	all.Go(func() { d.verdicts.run(ctx) })
	for _, s := range []struct {
		at      string
		purpose plainhttp.Purpose
		handler http.Handler
	}{
		{d.cfg.Metrics, metrics.Purpose, metrics.HandlerWithFindings(d.report.facts, d.verdicts.scrape, d.logger.With("part", "metrics"))},
		{d.cfg.CRL, lists, d.revocationLists()},
	} {
		if s.at == "" {
			continue
		}
		logger := d.logger.With("part", s.purpose.Name)
		if address, _, err := s.purpose.Address(s.at); err == nil {
			d.ports.takeFromTasks(address)
		}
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

// listAge is how long a revocation list is cached.
const listAge = 10 * time.Second

// noManager says why a daemon has no revocation lists.
const noManager = "this daemon is no manager, or is locked"

// revocationLists returns the handler for GET /issuing.crl, /root.crl and /company.crl, which
// serves the lists in DER. The requests succeed only on an unlocked manager.
func (d *Daemon) revocationLists() http.Handler {
	mux := http.NewServeMux()
	for path, root := range map[string]bool{"GET /issuing.crl": false, "GET /root.crl": true} {
		last := &revocationList{env: d.env, root: root}
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			der, err := last.get(d.ctx)
			if err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			}
			writeList(w, der)
		})
	}
	mux.HandleFunc("GET /company.crl", d.serveCompanyList)
	return mux
}

// serveCompanyList answers with the stored list of the company CA that signs.
func (d *Daemon) serveCompanyList(w http.ResponseWriter, _ *http.Request) {
	_, m, _ := d.node.parts()
	if m == nil {
		http.Error(w, noManager, http.StatusServiceUnavailable)
		return
	}
	signing := m.Store().View().Cluster().GetCompanyCa().Signing(time.Now().UnixNano())
	if signing == nil {
		http.Error(w, "no company CA signs in this cluster: see `wardenctl identity company`", http.StatusNotFound)
		return
	}
	writeList(w, signing.Crl)
}

func writeList(w http.ResponseWriter, der []byte) {
	w.Header().Set("Content-Type", "application/pkix-crl")
	w.Write(der)
}

// revocationList caches one revocation list.
type revocationList struct {
	env
	root bool

	mu     sync.Mutex // guards the fields below; held while a list is signed
	der    []byte
	err    error
	made   time.Time
	denied []byte // sealed URI of the HSM that has rejected its PIN, if any
}

// get returns the list, and signs a new one if the cached list is older than listAge. Anybody can
// request the list, so a failure of the HSM is cached for listAge too. A PIN that the HSM has
// rejected is never retried, because retries would lock the HSM.
func (l *revocationList) get(ctx context.Context) ([]byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.made) <= listAge {
		return l.der, l.err
	}
	_, m, _ := l.node.parts()
	if m == nil {
		return nil, warden.Errorf(warden.CodeNotManager, "", noManager)
	}
	uri := m.Store().View().Cluster().GetSealedRootKms()
	if len(uri) > 0 && bytes.Equal(uri, l.denied) {
		return nil, l.err
	}
	der, err := m.Keys().RevocationList(ctx, l.root)
	if err != nil && (!l.root || len(uri) == 0) { // No HSM was involved, so do not cache the error.
		return nil, err
	}
	if l.der, l.err, l.made = der, nil, time.Now(); err != nil {
		l.logger.Error("failed to sign the revocation list of the root CA", "error", err)
		l.err = warden.Errorf(warden.CodeUnavailable, "", "the root CA has not signed its list: the log of this manager says why")
	}
	if warden.CodeOf(err) == warden.CodeDenied {
		l.denied = uri
	}
	return l.der, l.err
}
