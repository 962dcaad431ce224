package dashboard

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"warden/test/testcluster"
)

// patience ends only waits that have failed.
const patience = 2 * time.Minute

// views are the fragments of the views in the navigation.
var views = []string{"overview", "nodes", "services", "stacks", "volumes", "expiry", "secrets", "theft", "reach", "audit"}

// tab is a tab of the browser, which closes with its test. The test fails if the tab has logged an
// error, such as a violation of the content security policy, or has asked another host.
type tab struct {
	t   testing.TB
	ctx context.Context

	mu         sync.Mutex // guards complaints and excuse
	complaints []string
	excuse     *regexp.Regexp
}

// open opens a new one-time address in a new tab, and waits until the page is live.
func open(t testing.TB, c *command) *tab {
	t.Helper()
	p := newTab(t, c.origin)
	p.do(chromedp.Navigate(c.address(t)))
	p.see("#link", "Live")
	return p
}

// newTab returns an empty tab of a laptop's size, which may send requests only to the origin.
func newTab(t testing.TB, origin string) *tab {
	t.Helper()
	parent, err := browser()
	check(t, err)
	// A window costs more.
	ctx, cancel := chromedp.NewContext(parent, chromedp.WithNewWindow(false))
	p := &tab{t: t, ctx: ctx}
	t.Cleanup(func() {
		cancel()
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, text := range p.complaints {
			if p.excuse == nil || !p.excuse.MatchString(text) {
				t.Errorf("the browser reports: %s", text)
			}
		}
	})
	check(t, chromedp.Listen(ctx, func(event any) {
		if text := complaint(event, origin); text != "" {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.complaints = append(p.complaints, text)
		}
	}))
	// The tab then gets frames and keys even while another tab is in front.
	call(p, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	p.laptop()
	p.scheme("light")
	return p
}

func complaint(event any, origin string) string {
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		return e.ExceptionDetails.Text + " " + e.ExceptionDetails.Exception.Description
	case *runtime.EventConsoleAPICalled:
		return fmt.Sprintf("a call of console.%s", e.Type)
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" || e.Entry.Level == "warning" {
			return e.Entry.Text + " " + e.Entry.URL
		}
	case *network.EventRequestWillBeSent:
		if !strings.HasPrefix(e.Request.URL, origin+"/") {
			return "a request to " + e.Request.URL
		}
	}
	return ""
}

// expect excuses the browser's reports that match a regular expression.
func (p *tab) expect(pattern string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.excuse = regexp.MustCompile(pattern)
}

func (p *tab) laptop() { p.do(chromedp.EmulateViewport(1440, 900)) }
func (p *tab) phone()  { p.do(chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile)) }

func (p *tab) scheme(name string) {
	call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{
		{Name: "prefers-color-scheme", Value: name}, {Name: "prefers-reduced-motion", Value: "reduce"},
	}})
}

func run[T any](p *tab, action chromedp.Action[T]) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	result, err := chromedp.Run(ctx, action)
	check(p.t, err)
	return result
}

func call[P, R any](p *tab, method cdp.Command[P, R], params P) R {
	p.t.Helper()
	return run(p, func(ctx context.Context, _ *chromedp.Target) (R, error) { return chromedp.Call(ctx, method, params) })
}

func (p *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	run(p, chromedp.Steps(actions...))
}

// eval calls a JavaScript function in the page, and returns its awaited result.
func eval[T any](p *tab, function string, args ...any) T {
	p.t.Helper()
	list, err := json.Marshal(append([]any{}, args...))
	check(p.t, err)
	return run(p, chromedp.Evaluate[T](fmt.Sprintf("(%s\n)(...%s)", function, list), chromedp.EvalAwaitPromise))
}

// script returns a JavaScript function from testdata.
func (p *tab) script(name string) string {
	p.t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", name))
	check(p.t, err)
	return string(text)
}

// text returns the text that the elements of a CSS selector show, with single spaces.
func (p *tab) text(selector string) string {
	p.t.Helper()
	return eval[string](p, `s => [...document.querySelectorAll(s)].map(e => e.innerText).join(' ').replace(/\s+/g, ' ').trim()`, selector)
}

// see waits until the text of a selector's elements matches a regular expression.
func (p *tab) see(selector, pattern string) {
	p.t.Helper()
	want := regexp.MustCompile(pattern)
	testcluster.Await(p.t, patience, func() error {
		if got := p.text(selector); !want.MatchString(got) {
			return fmt.Errorf("the text of %q = %.2000q, want a match of %q", selector, got, pattern)
		}
		return nil
	})
}

// holds fails the test unless a JavaScript expression is true.
func (p *tab) holds(expression string) {
	p.t.Helper()
	if !eval[bool](p, "() => Boolean("+expression+")") {
		p.t.Errorf("%s = false, want true", expression)
	}
}

// settle waits until the page has drawn what earlier input asked for.
func (p *tab) settle() {
	p.t.Helper()
	eval[bool](p, `async () => { for (let i = 0; i < 3; i++) await new Promise(requestAnimationFrame); return true }`)
}

// visit shows the view of a fragment such as "nodes?q=web".
func (p *tab) visit(fragment string) {
	p.t.Helper()
	eval[string](p, `f => location.hash = '#/' + f`, fragment)
	p.settle()
}

// follow clicks the first link of the view that has this text.
func (p *tab) follow(text string) {
	p.t.Helper()
	p.see("#view a", regexp.QuoteMeta(text))
	eval[bool](p, `text => ([...document.querySelectorAll('#view a')].find(a => a.innerText.trim() === text).click(), true)`, text)
	p.settle()
}

func (p *tab) press(keys string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(keys))
}

// search presses "/" and types the words. chromedp would send the key and its character apart, and
// the page could then not keep the character from the filter.
func (p *tab) search(words string) {
	p.t.Helper()
	call(p, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: "/", Text: "/"})
	p.press(words)
}

// shot saves a picture of the window in the folder WARDEN_TEST_SHOTS, if that variable is set.
func (p *tab) shot(name string) {
	p.t.Helper()
	if dir := os.Getenv("WARDEN_TEST_SHOTS"); dir != "" {
		p.save(filepath.Join(dir, name+".png"))
	}
}

func (p *tab) save(path string) {
	p.t.Helper()
	p.settle()
	check(p.t, os.WriteFile(path, run(p, chromedp.CaptureScreenshot()), 0o644))
}
