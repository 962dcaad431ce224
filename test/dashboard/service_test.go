package dashboard

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"warden/test/testcluster"
)

// stackFile has a service that prints markup, and one that keeps failing.
const stackFile = `services:
  chat:
    image: host
    command: [sh, -c, 'seq 60; echo "$$MARKUP"; printf "\033[31mred\033[0m\ta\342\200\256b\n" >&2; while sleep 0.1; do :; done']
    environment: {MARKUP: '` + markup + `'}
    networks: [host]
    x-warden: {host_program: true}
    volumes: ["data:/mnt"]
    deploy: {resources: {limits: {memory: 64M}}}
  crash:
    image: host
    command: [sh, -c, 'echo no database >&2; exit 3']
    networks: [host]
    x-warden: {host_program: true}
    deploy: {restart_policy: {delay: 1h}}
networks:
  host: {external: true}
volumes:
  data:
`

// forwarder returns a handler that passes requests on to the dashboard.
func (c *command) forwarder(t *testing.T) http.Handler {
	target, err := url.Parse(c.origin)
	check(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	forward.Transport = &http.Transport{DisableKeepAlives: true}
	forward.ErrorHandler = func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) }
	return forward
}

// proxy stands between a tab and the dashboard, as a port forward does. It drops each request for
// which passes returns false. It returns the proxy's origin, and a new sign-in address at that
// origin.
func (c *command) proxy(t *testing.T, passes func(*http.Request) bool) (origin, address string) {
	forward := c.forwarder(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !passes(r) {
			panic(http.ErrAbortHandler)
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL, server.URL + strings.TrimPrefix(c.address(t), c.origin)
}

// loadsAgain loses the connection while the page loads. wardenctl gets the code of the address, but
// the tab does not get the answer.
func (s *story) loadsAgain(t *testing.T) {
	var back, isCodeUsed atomic.Bool
	forward := s.dashboard.forwarder(t)
	origin, address := s.dashboard.proxy(t, func(r *http.Request) bool {
		if r.URL.Path == "/api/session" && !back.Load() {
			forward.ServeHTTP(httptest.NewRecorder(), r)
			isCodeUsed.Store(true)
			return false
		}
		return back.Load() || !regexp.MustCompile(`^/(api/|main|views)`).MatchString(r.URL.Path)
	})
	p := newTab(t, origin)
	p.expect("net::ERR_")
	p.do(chromedp.Navigate(address))
	p.see("#unloaded:not([hidden])", "keeps trying")
	testcluster.Await(t, patience, func() error {
		if !isCodeUsed.Load() {
			return errors.New("the tab has not sent the code")
		}
		return nil
	})
	p.settle() // RunResponse would mistake a late change of the fragment for the reload.
	// The connection comes back, and the test waits until the page has reloaded itself.
	run(p, func(ctx context.Context, _ *chromedp.Target) (*network.Response, error) {
		return chromedp.RunResponse(ctx, chromedp.Func(func(context.Context, *chromedp.Target) error { back.Store(true); return nil }))
	})
	p.see("#link", "Live")
}

// stack goes from a stack to its volume and its services, and reads their logs.
func (s *story) stack(t *testing.T) {
	m := s.manager
	m.CtlIn(stackFile, "stack", "deploy", "--detach", "-c", "-", "talk")
	testcluster.AwaitRunning(t, m, "talk_chat", 1)
	reads := func() int { return strings.Count(m.Ctl("audit", "ls"), "read logs") }

	var samples atomic.Int32
	origin, address := s.dashboard.proxy(t, func(r *http.Request) bool {
		if r.URL.Path == "/api/usage" {
			samples.Add(1)
		}
		return true
	})
	p := newTab(t, origin)
	p.do(chromedp.Navigate(address))
	p.see("#link", "Live")
	p.visit("nodes?q=talk")
	p.see(".queue", `^Restarting after a failure 1 task talk_crash\.1 Restarting$`)
	p.shot("restarting")
	p.visit("stacks")
	p.see("#view tbody", "^talk default 1 of 2 talk_chat talk_crash 1 of 2 services unwell$")
	p.shot("stacks")
	p.follow("talk")
	p.see("#view", "Keeps failing .* Volumes .* talk_data Created .* default mule talk_chat In use")
	p.shot("stack")
	p.follow("talk_crash")
	p.see("#view", `Recently ended .* talk_crash\.1 \w+ mule Failed exit code 3`)
	p.shot("crash-loop")
	p.follow("talk")
	if got := samples.Load(); got != 0 {
		t.Errorf("the page has asked %d times for usage before it showed a running service", got)
	}
	p.follow("talk_chat")
	p.see(".usage", `^CPU [\d.]+ % .* Memory [\d.,]+ [KM]iB Limit 64 MiB Network – Not measured`)
	p.see("#view tbody", `^talk_chat\.1 mule Running [\d.]+ % \d+ threads? [\d.,]+ [KM]iB of 64 MiB`)
	p.see("#view .action", "^Show the last lines$")
	if got := reads(); got != 0 {
		t.Errorf("the audit log has %d reads of logs before a click", got)
	}
	p.tabTo("^Show the last lines$")
	p.press(kb.Enter)
	p.see(".log .printed", "1 2 3 .* 60")
	p.see(".log", regexp.QuoteMeta(markup))
	p.see(".log .stderr", `talk_chat\.1 Standard error: red a\\u202eb$`)
	p.holds(`!document.querySelector('#view img') && document.querySelector('.log').scrollTop > 0`)
	p.checkReadable("the view of a service", 1440)
	p.shot("log")
	p.scheme("dark")
	p.shot("log-dark")
	p.do(chromedp.EmulateViewport(390, 1700, chromedp.EmulateMobile))
	p.checkReadable("the view of a service", 390)
	p.shot("log-phone")
	p.follow("talk_data")
	left := samples.Load()
	p.see("#view tbody", "^talk_data .* In use$")
	p.shot("volumes-phone")

	viewer := open(t, as(t, m.Invite("vic", "--role", "viewer", "--zone", "default")))
	viewer.visit("services")
	viewer.follow("talk_chat")
	viewer.see("#view", "Your role may not read the logs of this service")
	viewer.see(".usage", `^CPU [\d.]+ %`)
	viewer.holds(`!document.querySelector('#view .action')`)
	if got := reads(); got != 1 {
		t.Errorf("the audit log has %d reads of logs, want 1", got)
	}
	if got := samples.Load(); got > left+1 { // One request may have been on its way.
		t.Errorf("the page has asked %d times for usage after it left the service", got-left)
	}
	// The page may ask about the service while it is being removed.
	viewer.expect("/api/(history|usage)")
	m.Ctl("stack", "rm", "talk")
}
