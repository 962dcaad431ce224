package keyio

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"warden"
	"warden/autolock"
	"warden/internal/pasted"
	"warden/internal/prompt"
	"warden/internal/sensitive"
	"warden/internal/textfile"
	"warden/shares"
)

// Input says where a command gets a key or shares.
type Input struct {
	// Files are the values of a flag such as --key-file. "-" or no file means Stdin.
	Files []string
	// Stdin is read to its end, unless it is a terminal.
	Stdin io.Reader
	// Stderr gets the questions and the progress.
	Stderr io.Writer
}

// Key returns the text of a key, which was given whole or put together from shares. At a terminal,
// Key asks until it has enough shares, and asks again after a refused share. Shares must belong to
// the key with the ID keyID; if keyID is empty, the first share decides.
//
// Of several unlock keys, Key returns the one with the ID keyID. Other input without a share is
// returned unchecked, with one key on each line. The caller parses and wipes the result.
//
// Errors: those of Read and of shares.Collector.Add; CodeInvalid if there are too few shares.
func (in Input) Key(ctx context.Context, kind Kind, keyID string) (sensitive.Bytes, error) {
	collector := shares.Collector{Kind: kind.Kind, KeyID: keyID}
	defer collector.Wipe()
	asks := prompt.On(in.Stdin, in.Stderr) != nil && slices.Contains(in.files(), "-")
	what := kind.name()
	for first := true; ; first, what, in.Files = false, "next share", nil {
		texts, err := in.read(ctx, what)
		defer pasted.Wipe(texts)
		// After the first answer, one holder's mistake must not discard the shares of the others.
		code := warden.CodeOf(err)
		terminalFailed := code == warden.CodeUnavailable || code == warden.CodeInternal
		if err != nil && (first || terminalFailed) {
			return sensitive.Bytes{}, err
		}
		hasShare := slices.ContainsFunc(texts, shares.Is)
		mustChooseKey := kind.Purpose == shares.Unlock && len(texts) != 1
		if first && !hasShare && !mustChooseKey {
			return sensitive.New(bytes.Join(texts, []byte("\n"))), nil
		}
		for _, text := range texts {
			in.refused(err)
			if kind.Purpose == shares.Unlock && bytes.HasPrefix(text, []byte("WDNKEY-")) {
				if err = checkUnlockKey(text, keyID); err == nil {
					return sensitive.New(bytes.Clone(text)), nil
				}
				continue
			}
			var done *shares.Combined
			done, err = collector.Add(text)
			if done != nil {
				for _, number := range done.Forged {
					fmt.Fprintf(in.Stderr, "A share with the number %d is forged, and was left out.\n", number)
				}
				return done.Key, nil
			}
		}
		held, threshold := collector.Progress()
		if !asks {
			if err == nil {
				err = warden.Hint(warden.Errorf(warden.CodeInvalid, "reading the "+kind.name(), "the input has only %s", shares.Describe(held, threshold)),
					"give all shares in one input and in one encoding, or run the command at a terminal, where it asks for each share")
			}
			return sensitive.Bytes{}, err
		}
		in.refused(err)
		if len(held) > 0 {
			fmt.Fprintf(in.Stderr, "Got %s.\n", shares.Describe(held, threshold))
		}
	}
}

// refused prints why a share was not taken, unless err is nil.
func (in Input) refused(err error) {
	if err != nil {
		fmt.Fprintf(in.Stderr, "Refused: %v.\n", err)
	}
}

// checkUnlockKey returns nil if text is the unlock key with this ID. An empty keyID matches every
// key.
func checkUnlockKey(text []byte, keyID string) error {
	key, err := autolock.ParseUnlockKey(text)
	if err != nil {
		return err
	}
	key.Wipe()
	if id := key.Recipient().KeyID(); keyID != "" && id != keyID {
		return warden.Errorf(warden.CodeWrongUnlock, "", "the input has the unlock key with ID %s, but the key with ID %s is needed", id, keyID)
	}
	return nil
}

func (k Kind) name() string { return string(k.Purpose) + " key" }

func (in Input) files() []string {
	if len(in.Files) == 0 {
		return []string{"-"}
	}
	return in.Files
}

// textsMax bounds the keys and shares in one input. The shares of a few keys fit.
const textsMax = 4 * warden.SharesMax

// Read reads each file once, or asks once at a terminal. It returns the keys and shares that
// pasted.Keys finds. A file without any is returned whole, so that the caller's parser can read or
// refuse it. The caller wipes the results.
//
// Errors: CodeUsage if a file is empty; CodeNotFound, CodeInvalid, CodeTooLarge; CodeUnavailable if
// the terminal gives no answer.
func (in Input) Read(ctx context.Context, kind Kind) ([][]byte, error) {
	return in.read(ctx, kind.name())
}

func (in Input) read(ctx context.Context, what string) (texts [][]byte, err error) {
	for _, path := range in.files() {
		found, err := in.readOne(ctx, what, path)
		texts = append(texts, found...)
		if len(texts) > textsMax {
			err = warden.Errorf(warden.CodeTooLarge, "reading the "+what, "the input has more than %d keys and shares", textsMax)
		}
		if err != nil {
			pasted.Wipe(texts)
			return nil, err
		}
	}
	return texts, nil
}

func (in Input) readOne(ctx context.Context, what, path string) (_ [][]byte, err error) {
	op := "reading the " + what
	var raw []byte
	switch terminal := prompt.On(in.Stdin, in.Stderr); {
	case path != "-":
		raw, err = readFile(path)
		err = warden.Wrap(op, err)
	case terminal != nil:
		raw, err = terminal.AskLines(ctx, what, pasted.Max)
	default:
		raw, err = readAll(in.Stdin)
		err = warden.Wrap(op+" from standard input", err)
	}
	defer clear(raw)
	if err != nil {
		return nil, err
	}
	if found := pasted.Keys(raw); len(found) > 0 {
		return found, nil
	}
	text := bytes.TrimSpace(textfile.Decode(raw))
	switch {
	case len(text) == 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "the %s is empty", what), "pass it on standard input, or name the file that contains it")
	case bytes.Contains(text, []byte("BEGIN AGE ENCRYPTED FILE")), bytes.HasPrefix(text, []byte("age-encryption.org/")):
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the input is still encrypted with age"), "pipe the output of `age -d -i PRIVATE-KEY FILE` into this command")
	}
	return [][]byte{text}, nil
}

// readFile reads a small file, which may be a pipe.
func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil && len(pasted.Keys([]byte(path))) > 0 { // The error would repeat the key.
		return nil, warden.Errorf(warden.CodeNotFound, "", "a key or share was given in place of a file's name")
	} else if errors.Is(err, fs.ErrNotExist) {
		return nil, warden.Recode(warden.CodeNotFound, "", err)
	} else if err != nil {
		return nil, warden.Recode(warden.CodeInvalid, "", err)
	}
	defer file.Close()
	return readAll(file)
}

func readAll(r io.Reader) ([]byte, error) {
	data, err := io.ReadAll(io.LimitReader(r, pasted.Max+1))
	if len(data) > pasted.Max {
		return data, warden.Errorf(warden.CodeTooLarge, "", "the input has more than %d bytes", pasted.Max)
	}
	return data, warden.Recode(warden.CodeInvalid, "", err)
}
