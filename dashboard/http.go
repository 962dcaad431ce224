package dashboard

import (
	"cmp"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/netip"
	"net/url"
	"path"
	"strings"
	"time"
)

// page holds the files of the page. They are plain JavaScript, without a build step.
//
//go:embed page
var page embed.FS

// contentTypes lists the kinds of files that are served. Package mime would ask the host's
// settings, which on Windows often call a script plain text.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// headers are part of every answer.
var headers = map[string]string{
	"Content-Security-Policy": "default-src 'none'; script-src 'self' " + inlineScript() + "; style-src 'self'; img-src 'self'; " +
		"connect-src 'self'; worker-src 'none'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
	"Cache-Control":                "no-store",
	"Cross-Origin-Embedder-Policy": "require-corp",
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Permissions-Policy":           "camera=(), geolocation=(), microphone=()",
	"Referrer-Policy":              "no-referrer",
	"X-Content-Type-Options":       "nosniff",
	"X-Frame-Options":              "DENY",
}

// inlineScript returns the CSP source expression that allows the one script inside index.html. A
// browser hashes the script with its line ends normalized.
func inlineScript() string {
	index, _ := page.ReadFile("page/index.html") // The file is embedded.
	_, script, _ := strings.Cut(strings.ReplaceAll(string(index), "\r\n", "\n"), "<script>")
	script, _, _ = strings.Cut(script, "</script>")
	sum := sha256.Sum256([]byte(script))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

const newAddressHint = "press Enter in the terminal of `wardenctl dashboard` for a new address"

func (s *Server) handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", serveFile)
	mux.HandleFunc("POST /api/session", s.openSession)
	mux.HandleFunc("GET /api/stream", s.inSession(s.serveStream))
	mux.HandleFunc("GET /api/theft", s.inSession(s.serveTheft))
	mux.HandleFunc("GET /api/history", s.aboutService(serveHistory))
	mux.HandleFunc("GET /api/usage", s.aboutService(s.serveUsage))
	// This route uses POST, because reading a log adds a record to the audit log.
	mux.HandleFunc("POST /api/log", s.aboutService(s.serveLog))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range headers {
			w.Header().Set(name, value)
		}
		switch {
		case !isLoopback(r.Host):
			answer(w, http.StatusMisdirectedRequest, refusal{"the dashboard answers only at a loopback address", "use the address that `wardenctl dashboard` prints"})
		case isForeign(r):
			answer(w, http.StatusForbidden, refusal{Error: "the dashboard does not answer other sites"})
		default:
			mux.ServeHTTP(w, r)
		}
	})
}

// isLoopback reports whether a Host header names loopback. A site that makes its own name resolve
// to loopback still sends that name. Any port is fine, because a port forward may change it.
func isLoopback(host string) bool {
	name := (&url.URL{Host: host}).Hostname()
	ip, err := netip.ParseAddr(name)
	return strings.EqualFold(name, "localhost") || err == nil && ip.IsLoopback()
}

// isForeign reports whether a page of another origin has caused the request. Another port of this
// host is another origin. Such a page may only link to the dashboard's first page, which has no
// data.
func isForeign(r *http.Request) bool {
	if origin := r.Header.Get("Origin"); origin != "" && origin != "http://"+r.Host {
		return true
	}
	switch r.Header.Get("Sec-Fetch-Site") {
	case "", "none", "same-origin":
		return false
	}
	return r.Method != http.MethodGet || r.URL.Path != "/" || r.Header.Get("Sec-Fetch-Dest") != "document"
}

func serveFile(w http.ResponseWriter, r *http.Request) {
	name := "page/" + cmp.Or(r.URL.Path[1:], "index.html")
	content, err := page.ReadFile(name)
	kind := contentTypes[path.Ext(name)]
	if err != nil || kind == "" {
		answer(w, http.StatusNotFound, refusal{Error: "there is no such page"})
		return
	}
	w.Header().Set("Content-Type", kind)
	w.Write(content)
}

func (s *Server) openSession(w http.ResponseWriter, r *http.Request) {
	session := s.keys.exchange(bearer(r), r.Header.Get("Warden-Tab-Secret"), time.Now())
	if session == "" {
		answer(w, http.StatusUnauthorized, refusal{"this address was used before or has expired", newAddressHint})
		return
	}
	answer(w, http.StatusOK, map[string]string{"session": session})
}

// inSession refuses requests without a session.
func (s *Server) inSession(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !s.keys.admits(bearer(r)) {
			answer(w, http.StatusUnauthorized, refusal{"this page has no session", newAddressHint})
			return
		}
		next(w, r)
	}
}

func bearer(r *http.Request) string {
	return strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
}

// serveTheft answers from the copy of the records, and asks no manager.
func (s *Server) serveTheft(w http.ResponseWriter, r *http.Request) {
	p, _ := s.board.current()
	id := r.URL.Query().Get("node")
	if p.scene == nil || p.scene.nodes[id] == nil {
		answer(w, http.StatusNotFound, refusal{Error: "there is no such node"})
		return
	}
	answer(w, http.StatusOK, p.scene.theftOf(p.scene.nodes[id]))
}

func answer(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body)
}
