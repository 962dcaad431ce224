package docker

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/pkg/authconfig"
	"github.com/moby/moby/api/types/registry"
	"github.com/moby/moby/client"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"warden"
	"warden/executor"
	registries "warden/image"
	"warden/internal/backoff"
	"warden/internal/cpulevel"
	"warden/internal/sensitive"
	"warden/taskspec"
)

const (
	// probeTime is how long Warden's own request to a registry may take.
	probeTime = 10 * time.Second
	// blockedFor is how long the engine is not asked to pull while Warden's own downloads from the
	// registry fail. The engine gets another chance then, because it may have a proxy of its own.
	blockedFor = 30 * time.Minute
)

// errDiskFull is part of the error of a pull for which the engine lacked space.
var errDiskFull = errors.New("the node's disk is full")

// pulls is what an executor remembers about its pulls. The zero value is ready.
type pulls struct {
	pauses backoff.Registries
	probe  registries.Client

	pruning sync.Mutex // held by PruneImages; taken before mu

	mu     sync.Mutex         // guards the fields below
	wanted map[string]*wanted // the images of the tasks that are being started
	// blocked has the registries from which neither the engine nor Warden could download, and when
	// the engine tried last.
	blocked map[string]time.Time
}

type wanted struct {
	tasks int
	turn  chan struct{} // a lock that is held during a pull, so that many replicas cost one pull
}

// want keeps an image from being pruned until done is called.
func (p *pulls) want(ref string) (turn chan struct{}, done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.wanted == nil {
		p.wanted = map[string]*wanted{}
	}
	w := p.wanted[ref]
	if w == nil {
		w = &wanted{turn: make(chan struct{}, 1)}
		p.wanted[ref] = w
	}
	w.tasks++
	return w.turn, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if w.tasks--; w.tasks == 0 {
			delete(p.wanted, ref)
		}
	}
}

// wants reports whether a task that is being started names the image with this digest.
func (p *pulls) wants(digest string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ref := range p.wanted {
		if strings.HasSuffix(ref, "@"+digest) {
			return true
		}
	}
	return false
}

func (p *pulls) isBlocked(host string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.blocked, func(_ string, at time.Time) bool { return time.Since(at) > blockedFor })
	_, is := p.blocked[host]
	return is
}

func (p *pulls) setBlocked(host string, is bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.blocked == nil {
		p.blocked = map[string]time.Time{}
	}
	if p.blocked[host] = time.Now(); !is {
		delete(p.blocked, host)
	}
}

// ask has Warden itself ask the registry for an image. It returns nil if that works, and also if
// the answer says nothing about a limit or a failed download.
func (p *pulls) ask(ctx context.Context, ref string, login sensitive.Login) *backoff.Failure {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	f, _ := errors.AsType[*backoff.Failure](p.probe.Probe(ctx, ref, login))
	if f == nil || !f.Limit && !errors.Is(f, registries.ErrDownload) {
		return nil
	}
	return f
}

// Pull implements executor.Puller.
func (e *Executor) Pull(ctx context.Context, spec executor.Spec) error {
	// Reading the image may create a sample container. If that container had the ID of the running
	// task, a sweep would mistake it for the task's own container.
	spec.TaskID = warden.NewID()
	if err := e.claim(spec.TaskID); err != nil {
		return err
	}
	defer e.unclaim(spec.TaskID)
	_, unwant, err := e.image(ctx, spec)
	unwant()
	return err
}

// image returns the image of a task, and pulls it if the engine does not have it. If the engine
// lacks space, image removes the unused images that Warden has pulled, and pulls again. The image
// is not pruned until the caller calls done, which the caller must do after an error too.
//
// Errors: CodeInvalid if the image cannot be obtained; CodeUnavailable if its registry fails
// temporarily.
func (e *Executor) image(ctx context.Context, spec executor.Spec) (img image, done func(), err error) {
	ref, login := spec.Image, spec.Login
	turn, done := e.pulls.want(ref)
	if img, err = e.describe(ctx, ref, spec.TaskID); warden.CodeOf(err) != warden.CodeNotFound {
		return img, done, err
	}
	try := func() (err error) {
		if img, err = e.describe(ctx, ref, spec.TaskID); warden.CodeOf(err) != warden.CodeNotFound {
			return err // Another task or a person has got the image meanwhile.
		}
		if err := e.pull(ctx, ref, login); err != nil {
			return err
		}
		img, err = e.describe(ctx, ref, spec.TaskID)
		e.brought(img)
		return err
	}
	began := time.Now()
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
	case <-ctx.Done():
		return img, done, ctx.Err()
	}
	p := backoff.Pull{Registry: taskspec.Registry(ref), User: login.User, Image: ref, Patience: max(0, backoff.Patience-time.Since(began))}
	if err = e.pulls.pauses.Do(ctx, p, try); errors.Is(err, errDiskFull) {
		e.makeRoom(ctx) // ends the pause if it frees anything
		err = e.pulls.pauses.Do(ctx, p, try)
	}
	return img, done, err
}

// pull makes the engine download an image from its registry. The engine does not store the login.
// The error is a backoff.Failure unless it is only about the image's name or the login.
//
// An engine reports neither Retry-After nor the host that has refused a download, and each of its
// attempts counts against the registry's quota. After such failures, Warden asks the registry too.
func (e *Executor) pull(ctx context.Context, ref string, login sensitive.Login) error {
	const op = "looking for the image"
	host := taskspec.Registry(ref)
	probed := func(f *backoff.Failure) error {
		why := warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "the engine does not have it: %w", f.Err), warden.HintOf(f))
		return &backoff.Failure{Err: why, Limit: f.Limit, After: f.After}
	}
	if e.pulls.isBlocked(host) {
		if f := e.pulls.ask(ctx, ref, login); f != nil {
			return probed(f)
		}
		e.pulls.setBlocked(host, false)
	}
	refusal, downloading, err := e.engine.pull(ctx, ref, login)
	if refusal == nil || ctx.Err() != nil {
		return err
	}
	why := registryError(refusal.Error())
	f := &backoff.Failure{Limit: why.text == rateLimited}
	cause := errors.New(why.text)
	switch {
	case why.text == errDiskFull.Error():
		cause, f.Costly = errDiskFull, true
	case why.code == warden.CodeCorrupt:
		f.Costly = true
	case f.Limit || why.text == internalError && !downloading:
		if asked := e.pulls.ask(ctx, ref, login); asked != nil && asked.Limit {
			f.Limit, f.After = true, asked.After
		}
		f.Retry = true
	case downloading && why.text != otherArchitectures:
		if asked := e.pulls.ask(ctx, ref, login); asked != nil {
			e.pulls.setBlocked(host, !asked.Limit)
			return probed(asked)
		}
		why.code, why.hint = warden.CodeUnavailable, "check the engine's log, and the firewall and the proxy that the engine uses"
		cause, f.Costly = errors.New("its registry has the image, but the engine could not download or unpack it"), true
	case why.code == warden.CodeUnavailable:
		f.Retry = true
	default:
		f = nil
	}
	err = warden.Hint(warden.Errorf(why.code, op, "the engine does not have it, and %w", cause), why.hint)
	if f != nil {
		f.Err, err = err, f
	}
	// Omit the registry's message, because some registries echo the credentials.
	if login.Password.Len() > 0 {
		return err
	}
	return warden.Hint(warden.Errorf(why.code, "", "%w: %w", err, refusal), why.hint)
}

// pull asks the engine for an image once. If the engine says why it has failed, refusal is its
// answer, and downloading reports whether the engine already had the image's manifest.
func (e *engine) pull(ctx context.Context, ref string, login sensitive.Login) (refusal error, downloading bool, err error) {
	op, answered := "pulling image "+ref, false
	auth, err := authOf(login)
	if err != nil {
		return nil, false, warden.Wrap(op, err)
	}
	err = e.call(ctx, pullTime, op, func(ctx context.Context, cli *client.Client) (err error) {
		downloading, err = pullAnyLevel(ctx, cli, ref, auth)
		answered = err != nil && said(err)
		return err
	})
	if answered {
		refusal = err
	}
	return refusal, downloading, err
}

// pullAnyLevel pulls an image. If the engine finds none for its platform, pullAnyLevel asks for
// each level of amd64 that the processor supports, because some engines look only for the baseline.
// downloading reports whether the engine has come as far as the layers or the configuration.
func pullAnyLevel(ctx context.Context, cli *client.Client, ref, auth string) (downloading bool, _ error) {
	pull := func(platforms ...ocispec.Platform) error {
		r, err := cli.ImagePull(ctx, ref, client.ImagePullOptions{RegistryAuth: auth, Platforms: platforms})
		if err != nil {
			return err
		}
		for m, err := range r.JSONMessages(ctx) {
			if err != nil {
				return err
			}
			if m.Error != nil {
				text := m.Error.Message
				downloading = downloading || strings.Contains(text, "pulling image configuration") || strings.Contains(text, "/blobs/sha256:")
				return m.Error
			}
			downloading = downloading || m.Status == "Pulling fs layer"
		}
		return nil
	}
	unmatched := func(err error) bool { return err != nil && registryError(err.Error()).text == otherArchitectures }
	first := pull()
	for _, variant := range cpulevel.Variants() {
		if !unmatched(first) || variant == "v1" {
			break
		}
		if err := pull(ocispec.Platform{OS: "linux", Architecture: "amd64", Variant: variant}); !unmatched(err) {
			return downloading, err
		}
	}
	return downloading, first
}

// authOf encodes a login for the engine's API. It returns "" if there is no login.
func authOf(login sensitive.Login) (auth string, err error) {
	if login.Password.Len() == 0 {
		return "", nil
	}
	err = login.Password.Use(func(b []byte) (err error) {
		auth, err = authconfig.Encode(registry.AuthConfig{Username: login.User, Password: string(b)})
		return err
	})
	return auth, err
}

// refusalOf maps the engine's messages about a failed pull to an error code, a text and a hint.
type refusalOf struct {
	// words are lower-case substrings, any one of which identifies the failure. Each contains a
	// character that cannot occur in an image name.
	words      []string
	code       warden.Code
	text, hint string
}

// The texts of the refusals that need more than a message.
const (
	otherArchitectures = "its registry has the image for other architectures only"
	rateLimited        = "its registry limits the number of pulls"
	internalError      = "its registry has an internal error"
)

const buildHint = "build the image for this node's architecture"

// refusals is searched in order. The order matters because, for example, the message about a rate
// limit also mentions logging in.
var refusals = []refusalOf{
	{[]string{"no space left", "disk quota exceeded"}, warden.CodeUnavailable, errDiskFull.Error(), "free disk space on the node: see docker system df"},
	{[]string{"verification failed for digest", "unexpected commit digest", "invalid tar header", "gzip: invalid", "don't match image configuration"}, warden.CodeCorrupt,
		"the data from its registry is damaged", "Warden tries again; if that does not help, push the image again"},
	{[]string{"proxy authentication required"}, warden.CodeInvalid, "the engine's proxy requires a login, or does not accept it", "check the user and the password in the engine's HTTPS_PROXY"},
	{[]string{`": forbidden`}, warden.CodeInvalid, "the engine's proxy forbids the connection", "allow the registry's hosts on the proxy, or add them to the engine's NO_PROXY"},
	{[]string{"proxyconnect tcp"}, warden.CodeUnavailable, "the engine's proxy cannot be reached", "Warden tries again; check the engine's HTTPS_PROXY"},
	{[]string{"toomanyrequests: ", "too many requests", " rate limit", "http 429", "status: 429"}, warden.CodeUnavailable, rateLimited,
		"Warden tries again; you can also load the image on the node (docker load)"},
	{[]string{"internal server error", "service unavailable", "bad gateway", "gateway time", "http 50", "status: 50"}, warden.CodeUnavailable, internalError,
		"Warden tries again; check the registry"},
	{[]string{"no such host", "server misbehaving", "failure in name resolution"}, warden.CodeUnavailable, "the host name of its registry does not resolve",
		"check the part of the image's name before the first '/', and the node's DNS"},
	{[]string{"connection refused", "connection reset", "broken pipe", ": eof", "unexpected eof", "i/o timeout", "handshake timeout", "timed out", "timeout exceeded", "deadline exceeded",
		" canceled", "no route to host", "is unreachable", "closed network connection"},
		warden.CodeUnavailable, "its registry cannot be reached", "Warden tries again; check that the registry runs and that the node can reach it"},
	{[]string{"may require", "unauthorized: ", " unauthorized", "authentication required", "no basic auth", "access denied", "denied: ", " forbidden", "to an https server"}, warden.CodeInvalid,
		"its registry does not have the image or requires a login", "check the name; or log in with `wardenctl registry login --username USER REGISTRY`"},
	// The containerd image store ends this message with "not found". It also says "no matching
	// manifest" of a missing image whose name contains "platform", so a later row has that phrase.
	{[]string{"no match for platform"}, warden.CodeInvalid, otherArchitectures, buildHint},
	{[]string{"manifest unknown", "name unknown", " not found", "does not exist"}, warden.CodeInvalid, "its registry does not have the image",
		"check the name and the tag; or load the image on the node (docker load)"},
	{[]string{"no matching manifest", "cannot be used on this platform"}, warden.CodeInvalid, otherArchitectures, buildHint},
	{[]string{"x509: ", "http response to https client"}, warden.CodeInvalid, "the engine does not trust its registry",
		"install the registry's CA in /etc/docker/certs.d, or list the registry under insecure-registries, " +
			"which lets anyone on the path pose as the registry"},
}

// registryError classifies the engine's message about a failed pull. It does no I/O.
func registryError(text string) refusalOf {
	text = strings.ToLower(text)
	for _, r := range refusals {
		for _, word := range r.words {
			if strings.Contains(text, word) {
				return r
			}
		}
	}
	return refusalOf{code: warden.CodeInvalid, text: "it cannot be pulled", hint: "check the name; or load the image on the node (docker load, docker pull)"}
}
