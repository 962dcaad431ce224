// Package backupcmd has what the command lines of warden and wardenctl share about backups: the
// flags and prompts that open a file, and the command "backup verify". It calls no daemon.
package backupcmd

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"

	"filippo.io/age"
	"github.com/spf13/cobra"

	"warden"
	"warden/backup/backupkey"
	"warden/ca/pemfile"
	"warden/internal/keys/keyio"
	"warden/internal/lazy"
	"warden/internal/pasted"
	"warden/internal/prompt"
	"warden/internal/state/backupfile"
)

// KeyHelp is the paragraph about Flags in the help of a command.
const KeyHelp = `The command needs the backup key, or enough of its shares. It reads them from --identity, which also takes an age or SSH private key.
Without that flag, it reads standard input; at a terminal, it prompts and hides what you type.`

const (
	rootFileMax      = 1 << 20 // bytes
	sshPassphraseMax = 1024    // bytes
)

// keyArgument finds a key or share that was given as a path. No error may quote such a path.
var keyArgument = lazy.Regexp(pasted.SecretPrefix + `[-\w]{40}`)

// Flags holds the flags of the commands that open a backup.
type Flags struct {
	identities []string
	Root       string // the value of --root
	cluster    string
}

// Add declares the flags on cmd.
func (b *Flags) Add(cmd *cobra.Command) {
	f := cmd.Flags()
	IdentityFlag(cmd, &b.identities)
	f.StringVar(&b.Root, "root", "", "refuse the backup unless its root certificate is the one in this `FILE`")
	f.StringVar(&b.cluster, "cluster", "", "refuse the backup unless its cluster has this `ID`")
}

// IdentityFlag declares --identity. Pass its values to ReadKeys.
func IdentityFlag(cmd *cobra.Command, files *[]string) {
	cmd.Flags().StringArrayVarP(files, "identity", "i", nil,
		"`FILE` with the backup key, with shares of it, or with an SSH private key; may be repeated (default: standard input)")
}

// CheckPaths fails if path or one of the others is a key or a share instead of a file name.
func CheckPaths(path string, others []string) error {
	if slices.ContainsFunc(append([]string{path}, others...), keyArgument().MatchString) {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "the command line has a key or share where the name of a file belongs"),
			"other users can read command lines: give the key at the prompt, on standard input or in a file")
	}
	return nil
}

// OpenFile opens the backup at path. others lists the command's other file names, for CheckPaths.
func OpenFile(path string, others []string) (*os.File, error) {
	if err := CheckPaths(path, others); err != nil {
		return nil, err
	}
	// Opening a named pipe would wait for a writer, and no signal would end the wait.
	if info, err := os.Stat(path); path == "-" || err == nil && info.Mode()&fs.ModeNamedPipe != 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "a backup cannot be read from a pipe or from standard input"),
			"save the backup in a file first")
	}
	file, err := OpenInput(path)
	return file, warden.Wrap("reading the backup", err)
}

// Open gets the key, and reads and checks the whole backup at path. The caller calls done after its
// last use of the backup's audit records.
func (b *Flags) Open(cmd *cobra.Command, path string) (_ *backupfile.File, done func(), _ error) {
	file, err := OpenFile(path, append([]string{b.Root}, b.identities...))
	if err != nil {
		return nil, nil, err
	}
	roots, err := b.readRoots(cmd)
	if err != nil {
		file.Close()
		return nil, nil, warden.Wrap("reading --root", err)
	}
	// An interrupt ends the reading.
	stop := context.AfterFunc(cmd.Context(), func() { file.Close() })
	done = func() { stop(); file.Close() }
	f, err := b.read(cmd, file)
	if err == nil && roots != nil {
		err = f.CheckRoot(roots...)
	}
	if cmd.Context().Err() != nil {
		err = warden.Errorf(warden.CodeUnavailable, "", "interrupted")
	}
	if err != nil {
		done()
		return nil, nil, warden.Wrap("opening "+path, err)
	}
	return f, done, nil
}

func (b *Flags) read(cmd *cobra.Command, file *os.File) (*backupfile.File, error) {
	label, err := backupfile.ReadLabel(file)
	if err == nil && label.ClusterID != "" { // Nobody should fetch shares for the wrong file.
		err = b.checkCluster(cmd, label.ClusterID)
	}
	if err != nil {
		return nil, err
	}
	keys, err := b.readKeys(cmd, label)
	if err != nil {
		return nil, err
	}
	f, err := backupfile.Open(file, keys...)
	if err != nil {
		return nil, err
	}
	return f, b.checkCluster(cmd, f.Manifest.ClusterId)
}

func (b *Flags) checkCluster(cmd *cobra.Command, id string) error {
	switch given := strings.ToLower(strings.TrimSpace(b.cluster)); {
	case !cmd.Flags().Changed("cluster") || given == id:
		return nil
	case strings.HasPrefix(id, given):
		return warden.Errorf(warden.CodeUsage, "", "--cluster needs the whole ID of the cluster, and %q is too short", given)
	}
	return warden.Errorf(warden.CodeWrongCluster, "", "the backup is of another cluster: it names cluster %s, and --cluster is %q",
		id, warden.Clip(b.cluster))
}

func (b *Flags) readKeys(cmd *cobra.Command, label backupfile.Label) ([]age.Identity, error) {
	if prompt.On(cmd.InOrStdin(), cmd.ErrOrStderr()) != nil && len(b.identities) == 0 && label.ClusterID != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "This backup needs backup key %s, or its shares.\n", strings.Join(label.KeyIDs, " or "))
	}
	var only string
	if len(label.KeyIDs) == 1 {
		only = label.KeyIDs[0]
	}
	return ReadKeys(cmd, b.identities, only)
}

// ReadKeys reads private keys or shares from the files, or else from standard input. If the
// argument only is not empty, shares must belong to the key with that ID.
func ReadKeys(cmd *cobra.Command, files []string, only string) (keys []age.Identity, _ error) {
	terminal := prompt.On(cmd.InOrStdin(), cmd.ErrOrStderr())
	text, err := keyio.Input{Files: files, Stdin: cmd.InOrStdin(), Stderr: cmd.ErrOrStderr()}.Key(cmd.Context(), keyio.Backup, only)
	if err != nil {
		return nil, err
	}
	defer text.Wipe()
	err = text.Use(func(text []byte) (err error) {
		keys, err = backupkey.Parse(text, func() ([]byte, error) {
			if terminal == nil {
				return nil, errors.New("standard input is not a terminal")
			}
			return terminal.Ask(cmd.Context(), "passphrase of the SSH key", sshPassphraseMax)
		})
		return err
	})
	return keys, err
}

// readRoots returns the certificates of --root, or nil without that flag. An empty value is an
// error, so that an unset variable in a script does not turn the check off.
func (b *Flags) readRoots(cmd *cobra.Command) ([]*x509.Certificate, error) {
	if !cmd.Flags().Changed("root") {
		return nil, nil
	}
	file, err := OpenInput(b.Root)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, rootFileMax))
	if err != nil {
		return nil, warden.Recode(warden.CodeInvalid, "", err)
	}
	return pemfile.Certificates(data)
}

// OpenInput opens a file that the user has named. Errors: CodeNotFound, CodeInvalid.
func OpenInput(path string) (*os.File, error) {
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil, warden.Errorf(warden.CodeNotFound, "", "there is no file %q", path)
	case err == nil && info.IsDir():
		return nil, warden.Errorf(warden.CodeInvalid, "", "%s is a directory", path)
	}
	file, err := os.Open(path)
	return file, warden.Recode(warden.CodeInvalid, "", err)
}
