package dashboard

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/cdproto/accessibility"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"warden/test/testcluster"
)

// markup would run a script and ask another host if the page parsed it.
const markup = `<img src=//127.0.0.1:1/x onerror="console.log(1)"><b>` + "`x`"

// long is the longest name that a service can have. It has no place for a line break.
var long = strings.Repeat("w", 63)

// story is a cluster of real daemons with a dashboard at its manager's socket.
//
// The zone default has the manager, the worker, and the services web and long. The zone pci has no
// node, so its services wait: shop publishes a port, and shares a network with db.
type story struct {
	manager, worker *testcluster.Host
	unlockKey       string
	dashboard       *command
}

// TestDashboard drives the page in Chromium, against a cluster with hostile names and labels.
func TestDashboard(t *testing.T) {
	testcluster.Root(t)
	needChromium(t)
	c := testcluster.New(t)
	m, w := c.Host("boss", "--hostname", "boss\u202e<img>"), c.Host("mule")
	s := &story{manager: m, worker: w}
	s.unlockKey = regexp.MustCompile(`WDNKEY-\S+`).FindString(m.Ctl("swarm", "init", "--autolock"))
	w.Join(m.Token("worker"), m)
	m.CtlIn(testcluster.Canary, "secret", "create", "web-key", "-")
	m.Ctl("node", "update", "--label-add", "markup="+markup, "--label-add", "mirror=a\u202ebc\u0085\u200b", "mule")
	for _, line := range []string{
		"zone create pci",
		"network create --internal --zone pci backend",
		"network create --zone pci front",
		"network create --internal side",
		"service create --name zed --replicas 0 --network side host sleep 1000",
		"service create --name web --replicas 2 --secret web-key host sleep 1000",
		"service create --name " + long + " host sleep 1000",
		"service create --name shop --zone pci --network backend --network front --publish 8080:80 host sleep 1000",
		"service create --name db --zone pci --network backend host sleep 1000",
	} {
		m.Ctl(strings.Fields(line)...)
	}
	m.Ctl("service", "create", "--name", "picky_mail_dispatcher", "--constraint", "node.labels.x=="+markup, "host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "web", 2)
	testcluster.AwaitRunning(t, m, long, 1)
	s.dashboard = atSocket(t, m.Sock)

	t.Run("Views", s.views)
	t.Run("Keyboard", s.keyboard)
	t.Run("TypedTextStaysText", s.typedText)
	t.Run("EveryoneCanReadIt", s.readable)
	t.Run("AddressWorksOnce", s.addressWorksOnce)
	t.Run("OtherPort", s.otherPort)
	t.Run("ZonedViewer", s.zonedViewer)
	t.Run("Live", s.live)
	t.Run("Rounds", s.rounds)
	t.Run("Stack", s.stack)
	t.Run("LoadsAgain", s.loadsAgain)
	t.Run("Outages", s.outages)
}

// views follows links from view to view.
func (s *story) views(t *testing.T) {
	p := open(t, s.dashboard)
	p.see(".figures", "Nodes ready 2 of 2")
	p.see(".entries", `boss\\u202e<img> Leader Unlocked`)
	p.see(".findings", "wardenctl .*service explain shop")

	p.visit("nodes")
	p.see(".card", `mule Worker Ready web\.1 Running web\.2 Running`)
	p.see(".queue", `db\.1 Pending shop\.1 Pending`)
	p.holds(`new Set([...document.querySelectorAll('.card:not(.queue) .tile')].map(e => getComputedStyle(e).backgroundColor)).size === 2`)
	p.follow("mule")
	p.follow("If it were stolen")
	p.see("h1", "If mule were stolen")
	p.see("#view tbody", "web-key 1 .* Still in use")
	p.see(".steps", "wardenctl .*node rm .*--compromised")
	p.follow("web")
	p.follow("web-key")
	p.see("#view", "Services that use it .* web default Running Nodes that have it .* mule default")
	p.do(chromedp.Reload())
	p.see("h1", "^web-key$")
	eval[bool](p, `() => (history.back(), true)`)
	p.see("h1", "^web$")

	p.visit("services?q=pci+SHOP")
	p.see("#view tbody", `^shop host pci 0 of 1 8080 → 80/tcp Not running 1 task pending: .*node`)
	p.visit("services?q=zone:PCI")
	p.see("#view tbody th a", "^db shop$")
	p.visit("services?q=zone:pc") // A zone needs its whole name.
	p.see("#view", "Nothing matches")
	p.visit("services/%zz")
	p.see("h1", "No such service")
	p.visit("expiry")
	p.see("#view tbody", "^[^.]*for workers in zone default, unlimited uses Join token .* mule .*Node certificate .*Root CA")
	p.visit("reach?q=backend")
	p.see(".matrix tbody", "^db Itself Shared network No shop Shared network Itself May call out Outside No Open ports only Itself$")
	s.manager.Ctl("zone", "update", "--egress", "listed", "pci")
	p.see(".matrix tbody", "shop Shared network Itself Listed addresses only Outside")
	p.see("#view", "shop pci .* Listed addresses only")
	s.manager.Ctl("zone", "update", "--egress", "open", "pci")
	p.visit("reach?q=zone:default") // web is on the host network, and zed in an internal network.
	p.see(".matrix tbody tr:nth-child(2)", "^web .* If on the same node May call out$")
	p.visit("audit?q=create+secret")
	p.see("#view tbody", `^Create secret .* secret web-key.* root \(uid 0\)`)
	p.see("#who", `root \(uid 0\)`)
	p.visit("audit?q=node+mule")
	p.see("#view td[data-title=Actor]", `node mule \(`+s.worker.ID()[:12])

	for _, view := range views {
		if p.visit(view); strings.Contains(p.text("body"), testcluster.Canary) {
			t.Errorf("the view %s shows the value of a secret", view)
		}
	}
}

// tabTo presses Tab until the element with the focus has a text that matches.
func (p *tab) tabTo(pattern string) {
	p.t.Helper()
	want := regexp.MustCompile(pattern)
	for range 60 {
		p.press(kb.Tab)
		p.holds(`document.activeElement === document.body || getComputedStyle(document.activeElement).outlineStyle === 'solid'`)
		if want.MatchString(p.text(":focus")) {
			return
		}
	}
	p.t.Fatalf("the Tab key does not reach %q", pattern)
}

func (s *story) keyboard(t *testing.T) {
	p := open(t, s.dashboard)
	p.tabTo("^Exposure$")
	p.press(kb.Enter)
	p.see("h1:focus", "^Exposure$")
	p.search("web-key")
	p.see("#view tbody", "^mule")
	p.holds(`location.hash === '#/theft?q=web-key'`)
	p.tabTo("^mule$")
	p.press(kb.Enter)
	p.see(".steps", "wardenctl")
	p.tabTo("^Copy$")
	want := eval[string](p, `() => document.activeElement.previousSibling.textContent`)
	// The announcement lasts only two seconds, so the page records it.
	eval[bool](p, `() => {
		const said = document.getElementById('said');
		window.announced = new Promise(done => new MutationObserver(() => done(said.textContent)).observe(said, {childList: true}));
		return true;
	}`)
	p.press(kb.Enter)
	if got := eval[string](p, `() => announced`); got != "Copied" {
		t.Errorf("the page announces %q, want %q", got, "Copied")
	}

	p.tabTo("^Nodes$")
	p.press(kb.Enter)
	p.see("h1:focus", "^Nodes$")
	p.search("")
	call(p, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Commands: []string{"paste"}})
	if got := eval[string](p, `() => document.activeElement.value`); got != want {
		t.Errorf("the clipboard has %q, want %q", got, want)
	}
}

func (s *story) typedText(t *testing.T) {
	p := open(t, s.dashboard)
	shows := func(text string) {
		t.Helper()
		p.see("#view", regexp.QuoteMeta(text))
		p.holds(`!document.querySelector('#view img')`)
	}
	p.visit("nodes/" + s.worker.ID())
	shows("markup=" + markup)
	shows(`mirror=a\u202ebc\u0085\u200b`)
	p.shot("hostile-labels")
	for _, view := range []string{"overview", "services"} {
		p.visit(view)
		shows(markup)
	}
	p.visit("nodes?q=%3Cimg+src%3Dnothing%3E%1B%E2%80%AE")
	shows(`<img src=nothing>\u001b\u202e`)

	// The browser itself would stop a mistake in the page.
	p.expect("TrustedHTML")
	p.holds(`(() => { try { document.body.innerHTML = '<b>' } catch { return true } })()`)
}

// checkFits checks that the view fits the window, and that each word fits its box in one piece.
func (p *tab) checkFits(view string, width int) {
	p.t.Helper()
	if got := eval[int](p, `() => document.documentElement.scrollWidth`); got > width {
		p.t.Errorf("%s is %d px wide, want at most %d", view, got, width)
	}
	if broken := eval[[]string](p, p.script("broken.js")); len(broken) > 0 {
		p.t.Errorf("%s at %d px has words that do not fit: %q", view, width, broken)
	}
}

// checkReadable checks the contrast, the layout, and the names for screen readers.
func (p *tab) checkReadable(view string, width int) {
	p.t.Helper()
	p.settle()
	if faint := eval[[]string](p, p.script("contrast.js")); len(faint) > 0 {
		p.t.Errorf("%s at %d px has texts with too little contrast: %q", view, width, faint)
	}
	p.checkFits(view, width)
	for _, n := range call(p, accessibility.GetFullAXTree, accessibility.GetFullAXTreeParams{}).Nodes {
		named := []string{`"link"`, `"button"`, `"searchbox"`, `"table"`, `"heading"`, `"image"`}
		needsName := !n.Ignored && slices.Contains(named, string(n.Role.Value))
		if needsName && (n.Name == nil || string(n.Name.Value) == `""`) {
			p.t.Errorf("%s at %d px has a %s without a name for screen readers", view, width, n.Role.Value)
		}
	}
}

// readable checks each view in the light on a laptop, and in the dark on a phone. In between, it
// checks only the layout.
func (s *story) readable(t *testing.T) {
	p := open(t, s.dashboard)
	all := append(slices.Clone(views), "nodes/"+s.worker.ID(), "theft/"+s.worker.ID(),
		"services/"+s.manager.Line("service", "inspect", "--format", "{{.ID}}", long))
	checkAll := func(width int, check func(view string, width int)) (background string) {
		for _, view := range all {
			p.visit(view)
			if strings.HasPrefix(view, "theft/") {
				p.see(".steps", "wardenctl") // The report comes with a request of its own.
			}
			check(view, width)
		}
		return eval[string](p, `() => getComputedStyle(document.documentElement).backgroundColor`)
	}
	light := checkAll(1440, p.checkReadable)
	p.do(chromedp.EmulateViewport(920, 900))
	checkAll(920, p.checkFits)
	p.phone()
	p.scheme("dark")
	if dark := checkAll(390, p.checkReadable); dark == light {
		t.Errorf("the background is %s in the dark, as in the light", dark)
	}
}

func (s *story) addressWorksOnce(t *testing.T) {
	address := s.dashboard.address(t)
	first, second := newTab(t, s.dashboard.origin), newTab(t, s.dashboard.origin)
	first.do(chromedp.Navigate(address))
	first.see("#link", "Live")
	first.holds(`!location.href.includes('code')`)

	second.expect("401.*/api/session")
	second.do(chromedp.Navigate(address))
	second.see("main", "^This address was used or has expired .* press Enter")
	second.shot("used-up")
	second.do(chromedp.Reload())
	second.see("main", "^This tab is not signed in")

	// A new address differs only in its fragment, so the browser does not load the page again.
	eval[string](second, `address => location = address`, s.dashboard.address(t))
	second.see("#link", "Live")
}

func (s *story) otherPort(t *testing.T) {
	session := eval[string](open(t, s.dashboard), `() => sessionStorage.getItem('session')`)
	address := s.dashboard.address(t)
	_, code, _ := strings.Cut(address, "#code=")
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cookie := r.Header.Get("Cookie"); cookie != "" {
			t.Errorf("the other port got the cookie %q", cookie)
		}
		fmt.Fprint(w, "<!doctype html><title>Another program</title><body>")
	}))
	defer other.Close()

	p := newTab(t, other.URL)
	p.expect(".")
	p.do(chromedp.Navigate(other.URL))
	if read := eval[[]string](p, p.script("stranger.js"), s.dashboard.origin, code, session); len(read) > 0 {
		t.Errorf("a page on another port has read %q", read)
	}
	p.do(chromedp.Navigate("about:blank"), chromedp.Navigate(address))
	p.see("#link", "Live") // The other page has not used up the code.
}

func (s *story) zonedViewer(t *testing.T) {
	p := open(t, as(t, s.manager.Invite("vera", "--role", "viewer", "--zone", "pci")))
	p.see("#who", "vera .*viewer.*pci")
	p.visit("services")
	p.see("#view tbody th a", "^db shop$")
	p.visit("audit")
	p.see("#view", "Your role does not show the audit log")
	p.shot("not-permitted")
	for _, view := range append(slices.Clone(views), "theft/"+s.worker.ID()) {
		p.visit(view)
		if found := regexp.MustCompile(`web-key|picky|mule`).FindString(p.text("#view :is(a, bdi, code)")); found != "" {
			t.Errorf("the view %s shows %q of another zone", view, found)
		}
	}

	s.manager.Ctl("operator", "rm", "vera")
	p.see("h1", "You have no access")
	p.holds(`!document.body.textContent.includes('shop')`)
}

// live changes the cluster while the operator has a focus, a selection and a scroll position.
func (s *story) live(t *testing.T) {
	p := open(t, s.dashboard)
	p.do(chromedp.EmulateViewport(1440, 300))
	p.visit("services")
	eval[bool](p, `() => {
		window.held = [...document.querySelectorAll('#view a')].find(a => a.innerText === 'web');
		held.focus();
		getSelection().selectAllChildren(held);
		window.top0 = held.getBoundingClientRect().top;
		return true;
	}`)
	p.holds(`scrollY > 0`)

	s.manager.Ctl("service", "scale", "web=3")
	s.manager.Ctl("service", "create", "--name", "added", "--replicas", "0", "host", "sleep", "1000")
	p.see("#view tbody", "^added .* web host default 3 of 3")
	p.holds(`document.activeElement === held && String(getSelection()) === 'web'`)
	p.holds(`Math.abs(held.getBoundingClientRect().top - top0) < 2`)

	s.manager.Ctl("service", "update", "--update-delay", "1h", "--env-add", "VERSION=2", "web")
	p.see("#view tbody", "Updating 1 of 3 tasks updated")
	s.manager.Ctl("service", "rm", "added")
	p.see("#view tbody", "^db ")
	s.manager.Ctl("service", "rollback", "web")
	p.see("#view tbody", "3 of 3 None Running after a rollback")
}

// outages restarts the manager, which is then locked, and at last ends wardenctl.
func (s *story) outages(t *testing.T) {
	p := open(t, s.dashboard)
	s.manager.Stop()
	p.see("#banner", "may be out of date")
	p.see(".figures", "Tasks running")
	s.manager.Start()
	p.see("main", "wardenctl .*swarm unlock")
	p.shot("stale")
	s.manager.CtlIn(s.unlockKey, "swarm", "unlock")
	p.see("#link", "Live")
	p.see("#banner", "^$")

	p.expect("net::ERR_.*/api/stream")
	s.dashboard.end()
	p.see("#banner", "lost its connection to wardenctl")
	p.shot("disconnected")
}

// A cluster without a problem does not look healthy while a thief can still use one of its secrets.
func TestWarningNeedsAttention(t *testing.T) {
	testcluster.Root(t)
	needChromium(t)
	c := testcluster.New(t)
	m, w := c.Host("boss"), c.Host("mule")
	m.Ctl("swarm", "init")
	w.Join(m.Token("worker"), m)
	m.CtlIn(testcluster.Canary, "secret", "create", "web-key", "-")
	m.Ctl("service", "create", "--name", "web", "--mode", "global", "--constraint", "node.role==worker", "--secret", "web-key",
		"host", "sleep", "1000")
	testcluster.AwaitRunning(t, m, "web", 1)
	p := open(t, atSocket(t, m.Sock))
	p.see("main", "Healthy .*Nothing needs your attention")

	m.Ctl("node", "rm", "--compromised", "mule")
	// The other warning is about credentials that Warden does not manage.
	p.see("main", "2 warnings .*Needs attention .*Warning A thief can still use secret web-key")
	p.checkReadable("overview", 1440)
	p.shot("warning")
}
