package dashboard

import (
	"context"
	"os"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"warden/test/bed"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) {
	bed.Main()
	os.Exit(leaktest.Run(withBrowser{m}))
}

// withBrowser ends the browser after the tests, and before leaktest looks for what is left.
type withBrowser struct{ *testing.M }

func (m withBrowser) Run() int {
	defer func() { endBrowser() }()
	return m.M.Run()
}

var endBrowser = func() {}

// browser starts the one Chromium that all tests share. It can reach nothing but 127.0.0.1.
var browser = sync.OnceValues(func() (context.Context, error) {
	allocator, release := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("/proc/self/exe"),
		chromedp.Env(chromiumVar+"=1"),
		chromedp.WSURLReadTimeout(patience),
		chromedp.DisableGPU,
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
		chromedp.Flag("no-proxy-server", true),
		chromedp.Flag("no-pings", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-component-extensions-with-background-pages", true),
		chromedp.Flag("disable-domain-reliability", true),
		chromedp.Flag("disable-features", "Translate,MediaRouter,OptimizationHints,AutofillServerCommunication,NetworkTimeServiceQuerying,"+
			// These features only cost processor time.
			"WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI,BackForwardCache"),
		chromedp.Flag("hide-scrollbars", true),
		chromedp.Flag("font-render-hinting", "none"),
	)...)
	ctx, cancel := chromedp.NewContext(allocator)
	endBrowser = func() {
		_ = chromedp.Cancel(ctx) // A browser that closes by itself takes its processes along.
		cancel()
		release()
	}
	return ctx, chromedp.Do(ctx)
})

func needChromium(t testing.TB) {
	t.Helper()
	testcluster.Need(t, "chromium")
}
