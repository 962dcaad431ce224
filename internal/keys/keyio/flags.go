package keyio

import (
	"fmt"
	"os"
	"slices"

	"github.com/spf13/pflag"

	"warden"
	"warden/shares"
)

// Help is the paragraph about Flags in the help of a command.
const Help = `--shares 5 --threshold 3 splits the new key into five shares, of which any three make the key. The key itself is then never shown. Whoever runs
the command sees all shares, unless --share-to encrypts each share to the age or SSH key of its holder.`

// Flags holds --shares, --threshold, --share-to and --share-dir.
type Flags struct {
	set              *pflag.FlagSet
	count, threshold int
	to               []string
	dir              string
	holders          []holder // filled by Check
}

// Add adds the flags to a command.
func (f *Flags) Add(set *pflag.FlagSet) {
	f.set = set
	set.IntVar(&f.count, "shares", 0, fmt.Sprintf("split the new key into this `NUMBER` of shares, at most %d", warden.SharesMax))
	set.IntVar(&f.threshold, "threshold", 0, "`NUMBER` of shares that make the key, at least 2")
	set.StringArrayVar(&f.to, "share-to", nil, "encrypt a share to this `RECIPIENT`: an age or SSH public key, or a file with one holder's keys (once for each share)")
	set.StringVar(&f.dir, "share-dir", "", "write each share to its own file in this `DIRECTORY` instead of printing it")
}

// Given reports whether the command line has any of the flags.
func (f *Flags) Given() bool {
	return f.set != nil && slices.ContainsFunc([]string{"shares", "threshold", "share-to", "share-dir"}, f.set.Changed)
}

// Counts returns the number of shares and the threshold. Call it after Check.
func (f *Flags) Counts() (count, threshold int) { return f.count, f.threshold }

// DefaultDir sends the shares to files in dir, unless --share-dir names another directory. It
// returns the directory that gets them.
func (f *Flags) DefaultDir(dir string) string {
	if !f.set.Changed("share-dir") {
		f.dir = dir
	}
	return f.dir
}

// Check checks the flags and reads the holders' keys. It changes nothing, so a command can call it
// before any other work. Errors: CodeUsage.
func (f *Flags) Check() error {
	if !f.Given() {
		return nil
	}
	refuse := func(hint, format string, args ...any) error {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "reading flags", format, args...), hint)
	}
	const example = "for example, --shares 5 --threshold 3 makes five shares, of which any three make the key"
	if !f.set.Changed("shares") {
		f.count = len(f.to)
	}
	hasCount := f.set.Changed("shares") || len(f.to) > 0
	if !hasCount || !f.set.Changed("threshold") {
		return refuse(example, "splitting a key needs both --shares and --threshold")
	}
	if err := shares.CheckCounts(f.count, f.threshold); err != nil {
		return refuse(example, "%v", err)
	}
	if len(f.to) > 0 && len(f.to) != f.count {
		return refuse("give --share-to once for each share; a file stands for one holder", "%d shares need %d holders, but --share-to names %d", f.count, f.count, len(f.to))
	}
	if info, err := os.Stat(f.dir); f.set.Changed("share-dir") && (err != nil || !info.IsDir()) {
		return refuse("create the directory first", "--share-dir %q is not a directory", f.dir)
	}
	// A second Check reads no file again, because the file may be a pipe.
	for i := len(f.holders); i < len(f.to); i++ {
		h, err := readHolder(f.to[i])
		if err != nil {
			return refuse("give a public key that begins with age1, ssh-ed25519 or ssh-rsa, or a file such as id_ed25519.pub", "--share-to of share %d: %v", i+1, err)
		}
		if j := slices.IndexFunc(f.holders, h.overlaps); j >= 0 {
			return refuse("give each share to a different holder", "--share-to names the same key for shares %d and %d", j+1, i+1)
		}
		f.holders = append(f.holders, h)
	}
	return nil
}
