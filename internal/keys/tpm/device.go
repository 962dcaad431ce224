package tpm

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/google/go-tpm/tpm2"
	"github.com/google/go-tpm/tpm2/transport"

	"warden"
)

const (
	// DefaultDevice is the first TPM, behind the kernel's resource manager.
	DefaultDevice = "/dev/tpmrm0"
	// DeviceVariable names another TPM. dist/unlock-tpm2 reads the same variable.
	DeviceVariable = "WARDEN_TPM2_DEVICE"

	// timeout bounds one use of a TPM. It leaves a slow chip time to derive an RSA key.
	timeout = 2 * time.Minute
	// grace lets a cancelled call free its handles. Without the kernel's resource manager, the
	// handles of a process that exits would fill the TPM.
	grace = time.Second
)

// Path returns the device or Unix socket that a value of DeviceVariable stands for. Like systemd,
// it takes "auto", "device:PATH" and "swtpm:path=PATH". Pure.
func Path(value string) string {
	path := strings.TrimPrefix(strings.TrimPrefix(value, "device:"), "swtpm:path=")
	if path == "" || path == "auto" {
		return DefaultDevice
	}
	return path
}

// Device is a TPM, and an autolock.Wrapper. Each call opens the TPM anew, and leaves nothing in it.
// Safe for concurrent use.
//
// All methods can fail with CodeUnavailable, CodeTimeout, CodePermissions or CodeUnsupported. Each
// error has a hint.
type Device struct {
	ctx  context.Context
	path string
}

// New returns the TPM that a value of DeviceVariable names. When ctx ends, all calls return within
// a second.
func New(ctx context.Context, value string) Device { return Device{ctx, Path(value)} }

// Key returns the endorsement key: the P-256 key, or the RSA key of a TPM that lacks that curve.
func (d Device) Key() (*Key, error) {
	return use(d, func(t transport.TPM) (*Key, error) {
		key, handle, err := derive(t, p256)
		if errors.Is(err, tpm2.TPMRCCurve) || errors.Is(err, tpm2.TPMRCType) {
			key, handle, err = derive(t, rsa2048)
		}
		if err == nil {
			flush(t, handle.Handle)
		}
		return key, err
	})
}

// Wrap returns a box that this TPM opens.
func (d Device) Wrap(data []byte) ([]byte, error) {
	key, err := d.Key()
	if err != nil {
		return nil, err
	}
	return key.Seal(data)
}

// Unwrap returns the content of this TPM's box in a text. The caller wipes the result. Further
// errors: CodeWrongKey if no box is for this TPM; CodeCorrupt; CodeInvalid.
func (d Device) Unwrap(text []byte) ([]byte, error) {
	boxes := Find(text)
	if boxes == nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "the key was wrapped by an unlock program"), "name that program with --unlock-program")
	}
	return use(d, func(t transport.TPM) ([]byte, error) {
		var own []string
		for _, k := range []kind{p256, rsa2048} {
			if boxes.to(k.name) == nil {
				continue
			}
			key, handle, err := derive(t, k)
			if err != nil {
				return nil, err
			}
			defer flush(t, handle.Handle)
			b, err := boxes.pick(key.ID())
			if err != nil {
				return nil, err
			}
			if b != nil {
				return activate(t, handle, b)
			}
			own = append(own, key.ID())
		}
		if own == nil {
			return nil, warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the box is damaged, or needs a newer Warden"), warden.HintOf(errDamaged))
		}
		return nil, warden.Hint(warden.Errorf(warden.CodeWrongKey, "", "the data was sealed to another TPM; this TPM's key is %s", strings.Join(own, " or ")),
			"put the disk back into its host, or give the virtual machine its former TPM")
	})
}

// Unbox is Unwrap for a file that a user gives. It returns a text without boxes as it is.
func (d Device) Unbox(text []byte) ([]byte, error) {
	if Find(text) == nil {
		return text, nil
	}
	data, err := d.Unwrap(text)
	if warden.CodeOf(err) == warden.CodeWrongKey {
		err = warden.Hint(err, "use the file that is meant for this host, or seal the data to the key that `warden tpm-key` prints here")
	}
	return data, err
}

// derive loads the endorsement key of one kind. The caller flushes the handle.
func derive(t transport.TPM, k kind) (*Key, tpm2.NamedHandle, error) {
	created, err := tpm2.CreatePrimary{PrimaryHandle: tpm2.TPMRHEndorsement, InPublic: tpm2.New2B(*k.template)}.Execute(t)
	if err != nil {
		return nil, tpm2.NamedHandle{}, err
	}
	key, err := keyOf(created.OutPublic)
	if err != nil {
		flush(t, created.ObjectHandle)
	}
	return key, tpm2.NamedHandle{Handle: created.ObjectHandle, Name: created.Name}, err
}

func keyOf(out tpm2.TPM2BPublic) (*Key, error) {
	area, err := out.Contents()
	if err != nil {
		return nil, err
	}
	public, err := tpm2.Pub(*area)
	if err != nil {
		return nil, err
	}
	return newKey(public)
}

// activate has the TPM release the key of a box, and opens the box with it.
func activate(t transport.TPM, endorsement tpm2.NamedHandle, b *box) ([]byte, error) {
	public, private := anchor()
	loaded, err := tpm2.LoadExternal{InPrivate: tpm2.New2B(private), InPublic: tpm2.New2B(public), Hierarchy: tpm2.TPMRHNull}.Execute(t)
	if err != nil {
		return nil, err
	}
	defer flush(t, loaded.ObjectHandle)
	// The policy of an endorsement key asks for the endorsement password, which is empty by
	// default.
	session, _, err := tpm2.PolicySession(t, tpm2.TPMAlgSHA256, 16)
	if err != nil {
		return nil, err
	}
	defer flush(t, session.Handle())
	_, err = tpm2.PolicySecret{AuthHandle: tpm2.TPMRHEndorsement, PolicySession: session.Handle(), NonceTPM: session.NonceTPM()}.Execute(t)
	if err != nil {
		return nil, err
	}
	released, err := tpm2.ActivateCredential{
		ActivateHandle: tpm2.NamedHandle{Handle: loaded.ObjectHandle, Name: loaded.Name},
		KeyHandle:      tpm2.AuthHandle{Handle: endorsement.Handle, Name: endorsement.Name, Auth: session},
		CredentialBlob: tpm2.TPM2BIDObject{Buffer: b.credential},
		Secret:         tpm2.TPM2BEncryptedSecret{Buffer: b.secret},
	}.Execute(t)
	if isAboutParameter(err) {
		return nil, errDamaged
	}
	if err != nil {
		return nil, err
	}
	defer clear(released.CertInfo.Buffer)
	return b.open(released.CertInfo.Buffer)
}

func isAboutParameter(err error) (is bool) {
	if refusal, ok := errors.AsType[tpm2.TPMFmt1Error](err); ok {
		is, _ = refusal.Parameter()
	}
	return is
}

// flush frees a handle. If that fails, the kernel frees the handle when the device is closed.
func flush(t transport.TPM, handle tpm2.TPMHandle) {
	_, _ = tpm2.FlushContext{FlushHandle: handle}.Execute(t)
}

// use opens the TPM for one call of f.
func use[T any](d Device, f func(transport.TPM) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() { // ends when the TPM has answered, or the driver or the socket has timed out
		conn, err := open(d.path)
		if err != nil {
			done <- result{err: err}
			return
		}
		value, err := f(transport.FromReadWriter(conn))
		conn.Close()
		done <- result{value, err}
	}()
	var r result
	select {
	case r = <-done:
	case <-ctx.Done():
		select {
		case r = <-done:
		case <-time.After(grace):
			r.err = os.ErrDeadlineExceeded
		}
	}
	return r.value, warden.Wrap("using the TPM "+d.path, explain(r.err))
}

// open opens a TPM's device or an emulator's socket. It refuses other files, because it would write
// commands into them.
func open(path string) (io.ReadWriteCloser, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	target, _ := filepath.EvalSymlinks(path)
	switch {
	case info.Mode()&fs.ModeCharDevice != 0 && strings.HasPrefix(filepath.Base(target), "tpm"):
		return os.OpenFile(path, os.O_RDWR, 0)
	case info.Mode()&fs.ModeSocket == 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, "", "it is neither a TPM's device nor a socket"), "correct "+DeviceVariable)
	}
	conn, err := net.DialTimeout("unix", path, timeout)
	if err != nil {
		return nil, err
	}
	return conn, conn.SetDeadline(time.Now().Add(timeout))
}

// explain gives the failure of a TPM a cause and a hint.
func explain(err error) error {
	because := func(code warden.Code, cause, hint string) error {
		return warden.Hint(warden.Errorf(code, "", "%s", cmp.Or(cause, err.Error())), hint)
	}
	switch {
	case err == nil || warden.HintOf(err) != "":
		return err
	case errors.Is(err, fs.ErrNotExist):
		return because(warden.CodeUnavailable, "the device does not exist",
			"enable the TPM 2 in the firmware, give the virtual machine one, or name another device in "+DeviceVariable)
	case errors.Is(err, syscall.EPERM):
		return because(warden.CodePermissions, "the daemon's unit or container forbids the device", "add DeviceAllow=char-tpm to the unit, or give the container the device")
	case errors.Is(err, fs.ErrPermission):
		return because(warden.CodePermissions, "this user may not open the device",
			"run the command as root, or add this user to the group tss, which has full control of the TPM. "+
				"For a manager without root, run `usermod -aG tss warden-manager`, and restart the daemon")
	case errors.Is(err, os.ErrDeadlineExceeded):
		return because(warden.CodeTimeout, "it does not answer", "see the kernel's log")
	case errors.Is(err, tpm2.TPMRCBadAuth) || errors.Is(err, tpm2.TPMRCAuthFail):
		return because(warden.CodeUnsupported, "it has an endorsement password", "remove that password with `tpm2_changeauth -c endorsement -p PASSWORD`")
	case errors.Is(err, tpm2.TPMRCHierarchy):
		return because(warden.CodeUnsupported, "its endorsement hierarchy is disabled", "enable that hierarchy in the firmware")
	case errors.Is(err, tpm2.TPMRCObjectMemory) || errors.Is(err, tpm2.TPMRCSessionMemory):
		return because(warden.CodeUnavailable, "other programs have filled its memory", "use the kernel's resource manager, such as "+DefaultDevice+", or restart the TPM")
	}
	return because(warden.CodeUnavailable, "", "check that the TPM works, and see the kernel's log")
}
