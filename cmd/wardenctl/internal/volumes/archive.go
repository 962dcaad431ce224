package volumes

import (
	"bytes"
	"io"
	"slices"

	"filippo.io/age"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/backup/backupkey"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/agefile"
	"warden/internal/clients/backupcmd"
	"warden/internal/prompt"
	"warden/internal/running/volumelabel"
	"warden/internal/running/volumetar"
	"warden/internal/shellword"
)

const passphraseMax = 1024 // bytes

// archive is what a restore reads: a tar archive, which may be compressed, and then encrypted.
type archive struct {
	*input
	identities []string // the files with keys
	flags      string   // the other flags, so that a hint names the same cluster and node
	strip      uint8    // the value of --strip-components
	key        []byte   // opens only this file; nil if the archive is not encrypted
	label      volumelabel.Label
	isBackup   bool // a node has written the archive

	// set by transfer.check
	compressed bool
	survey     *volumetar.Survey
}

// openArchive opens the input, and gets its key if it is encrypted.
func openArchive(cmd *cobra.Command, path string, identities []string) (*archive, error) {
	in, err := openInput(cmd, path, identities)
	if err != nil {
		return nil, err
	}
	a := &archive{input: in, identities: identities}
	a.strip, _ = cmd.Flags().GetUint8("strip-components")
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if f.Name != "identity" {
			a.flags += " " + flagWord(f)
		}
	})
	if err := a.unlock(cmd); err != nil {
		a.Close()
		return nil, warden.Wrap("opening "+a.name(), err)
	}
	return a, nil
}

// unlock sets the key and the label of an encrypted archive.
func (a *archive) unlock(cmd *cobra.Command) error {
	start, err := io.ReadAll(io.LimitReader(agefile.Binary(a.preview()), headBytes/4))
	begins := func(text string) bool { return bytes.HasPrefix(start, []byte(text)) }
	switch {
	case err != nil:
		return err
	case begins(backupkey.FileStart):
		return warden.Errorf(warden.CodeInvalid, "", "the file is the backup of a cluster, and not of a volume")
	case begins("\xff\xfe"), begins("\xfe\xff"), begins("\ufeff"), begins("\x1f\ufffd"), begins("age-encryption.org/v1\r"):
		return warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the file is text, or a program has converted it as if it were text"),
			"PowerShell's > and | do that; let the program write the file itself, as with `tar -cf FILE`, and copy it in binary mode")
	case !begins(backupkey.AgeMagic):
		return nil
	}
	header, err := age.ExtractHeader(bytes.NewReader(start))
	if err != nil {
		return warden.Errorf(warden.CodeCorrupt, "", "the file is cut or damaged: its age header is malformed")
	}
	var keys []age.Identity
	switch {
	case begins(backupkey.AgeMagic + "-> scrypt "):
		keys, err = a.askPassphrase(cmd)
	case a.isStdin && len(a.identities) == 0:
		err = opt.Usage(cmd, "the archive is encrypted, so the command needs --identity KEYFILE")
	default:
		keys, err = backupcmd.ReadKeys(cmd, a.identities, "")
	}
	if err != nil {
		return err
	}
	if a.key, err = age.DecryptHeader(header, keys...); err != nil {
		return warden.Errorf(warden.CodeWrongKey, "", "the key does not open the file: %w", err)
	}
	a.isBackup = isVolumeBackup(string(header))
	_, err = age.DecryptHeader(header, a.label.Reading(age.NewInjectedFileKeyIdentity(a.key)))
	return err
}

// askPassphrase returns the key of a file that `age -p` has written.
func (a *archive) askPassphrase(cmd *cobra.Command) ([]age.Identity, error) {
	terminal := prompt.On(cmd.InOrStdin(), cmd.ErrOrStderr())
	if terminal == nil {
		return nil, warden.Hint(
			warden.Errorf(warden.CodeWrongKey, "", "the file is encrypted with a passphrase, and standard input is not a terminal"),
			"name the file in a command at a terminal, which then asks for the passphrase")
	}
	passphrase, err := terminal.Ask(cmd.Context(), "passphrase of the archive", passphraseMax)
	if err != nil {
		return nil, err
	}
	defer clear(passphrase)
	key, err := age.NewScryptIdentity(string(passphrase))
	return []age.Identity{key}, warden.Recode(warden.CodeWrongKey, "", err)
}

// usesStdin reports whether the archive or its key has come from standard input.
func (a *archive) usesStdin() bool {
	return a.isStdin || a.key != nil && (len(a.identities) == 0 || slices.Contains(a.identities, "-"))
}

// content returns a reader of the input from its start, without the armor of `age -a`.
func (a *archive) content() io.Reader { return agefile.Binary(a.all()) }

// size returns the file's size without armor, or 0 for a pipe. For an armored file, the size is an
// estimate from the file's head.
func (a *archive) size() int64 {
	info, err := a.file.Stat()
	if err != nil || len(a.head) == 0 {
		return 0
	}
	// An error is expected, because the head may end in the middle of the armor.
	decoded, _ := io.Copy(io.Discard, agefile.Binary(a.preview()))
	return int64(float64(decoded) / float64(len(a.head)) * float64(info.Size()))
}

// decrypt returns the plaintext of from, which reads the input from its start.
func (a *archive) decrypt(from io.Reader) (io.Reader, error) {
	if a.key == nil {
		return from, nil
	}
	plain, err := age.Decrypt(agefile.Binary(from), age.NewInjectedFileKeyIdentity(a.key))
	return plain, warden.Recode(warden.CodeCorrupt, "the archive is cut or damaged", err)
}

// tar is like decrypt, and also applies the decompression and --strip-components.
func (a *archive) tar(from io.Reader) (plain io.Reader, err error) {
	if plain, err = a.decrypt(from); err == nil {
		plain, a.compressed, err = volumetar.Decompress(plain)
	}
	if err == nil && a.strip > 0 {
		plain = volumetar.Strip(plain, a.strip)
	}
	return plain, err
}

// through returns a shell's line that passes the archive's plaintext to a command.
func (a *archive) through(command string) string {
	feed := func(first string) string {
		if a.file == nil {
			return "... | " + first
		}
		return first + " <" + shellword.Quote(a.path)
	}
	switch {
	case a.key == nil:
		return feed(command)
	case len(a.identities) == 1:
		return feed("age -d -i "+shellword.Quote(a.identities[0])) + " | " + command
	}
	return feed("age -d -i KEYFILE") + " | " + command
}
