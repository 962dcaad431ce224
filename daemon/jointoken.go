package daemon

import (
	"bytes"
	"context"
	"slices"
	"time"

	"warden"
	"warden/internal/keys/tpm"
	"warden/internal/lazy"
	"warden/internal/textfile"
	"warden/tokens"
)

// parseToken reads a join token, or a box of a text with one.
func (c Config) parseToken(ctx context.Context, text string) (tokens.Token, error) {
	if tpm.Find([]byte(text)) == nil {
		return tokens.Parse(text)
	}
	token, err := unboxToken(c.tpm(ctx), []byte(text))
	return token, warden.Wrap("opening the join token", err)
}

func unboxToken(device tpm.Device, boxes []byte) (tokens.Token, error) {
	text, err := device.Unbox(boxes)
	if err != nil {
		return tokens.Token{}, err
	}
	defer clear(text)
	return findToken(textfile.Decode(text), "seal the output of `wardenctl swarm join-token --quiet worker`")
}

// unboxPause is the least time between two attempts of the TPM to open the same token file.
const unboxPause = 5 * time.Second

// tokenFile is a file with a join token or a box of one. It may be read often, because the TPM
// opens each content only once.
type tokenFile struct {
	path string
	tpm  tpm.Device

	// the last text with boxes, and when and how it was opened
	boxes  []byte
	opened time.Time
	token  tokens.Token
	err    error
}

// read returns the token that the file has now. No error quotes the file.
func (f *tokenFile) read(ctx context.Context) (tokens.Token, error) {
	const hint = "write the output of `wardenctl swarm join-token --quiet worker` to that file; the daemon needs no restart"
	op := "reading " + f.path
	text, err := textfile.Read(ctx, f.path, tpm.FileMax)
	if err != nil {
		return tokens.Token{}, warden.Hint(err, hint)
	}
	isKnown := f.boxes != nil && bytes.Equal(text, f.boxes)
	if !isKnown && tpm.Find(text) == nil {
		token, err := findToken(text, hint)
		return token, warden.Wrap(op, err)
	}
	isRetryDue := f.err != nil && time.Since(f.opened) > unboxPause
	if !isKnown || isRetryDue {
		f.token, f.err = unboxToken(f.tpm, text)
		f.boxes, f.opened = text, time.Now()
	}
	return f.token, warden.Wrap(op, f.err)
}

var (
	commentPattern = lazy.Regexp(`#[^\r\n]*`)
	tokenPattern   = lazy.Regexp(`(WDN[A-Z]{3}|SWMTKN)-[0-9A-Za-z-]+`)
)

// findToken returns the one join token in a text. The text may have other words, such as comments
// or all that `wardenctl swarm join-token` prints. hint is for a text with no token or several.
// Pure.
func findToken(text []byte, hint string) (tokens.Token, error) {
	found := slices.Compact(tokenPattern().FindAllString(commentPattern().ReplaceAllString(string(text), ""), -1))
	switch len(found) {
	case 0:
		return tokens.Token{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the file has no join token, which begins with %s", tokens.Prefix), hint)
	case 1:
		return tokens.Parse(found[0])
	}
	return tokens.Token{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the file has several tokens"), hint)
}
