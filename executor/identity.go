package executor

import (
	"context"
	"os"

	"warden/internal/sensitive"
)

// IdentityFiles holds the contents of the files in warden.IdentityDir. Whoever passes the files
// to a function remains responsible for wiping Key.
type IdentityFiles struct {
	SVID, Bundle []byte          // in PEM
	Key          sensitive.Bytes // PKCS #8 in PEM
	// Company has the company certificate for Key, and then its chain, in PEM. If Company is empty,
	// the folder has neither company.pem nor the files that are derived from it.
	Company []byte
	// Tokens has the JWT-SVID for each audience of the task, or "" if the task's zone has stopped
	// allowing the audience. Tokens are secret. Nobody modifies the map.
	Tokens map[string]string
	// KeySet and Discovery are the documents with which OIDC's verifiers check tokens. If KeySet is
	// empty, the folder has neither file.
	KeySet, Discovery []byte
	// Derive returns further files that hold the same contents in other formats. It may be nil. The
	// executor calls Derive before it writes a version, and wipes the results. Derive is a function
	// so that the supervisor of each task, which imports this package, needs no code for PKCS #12.
	Derive func(IdentityFiles) ([]DerivedFile, error)
	// Watch is called with each version that the executor writes, before the task can open it. It
	// may be nil. The executor's own reads of a version cause no IN_ACCESS event of inotify.
	Watch func(IdentityVersion)
	// Again makes RenewIdentity treat the files as changed, even if the task has them.
	Again bool
}

// IdentityVersion is one version of the files in warden.IdentityDir. Dir is a path to them that is
// valid only during the call that passes it.
type IdentityVersion struct {
	Dir          string
	SVID, Bundle []byte // in PEM
}

// DerivedFile is a further file in warden.IdentityDir.
type DerivedFile struct {
	Name   string
	Data   sensitive.Bytes
	Public bool // every user may read the file; otherwise it has the mode of the key
}

// Identity describes the folder warden.IdentityDir of a task. The task can only read the folder.
type Identity struct {
	// Files returns the first files. Start calls Files when the image is ready, because a pull can
	// outlast a rotation of the CA.
	Files    func() IdentityFiles
	UID, GID *uint32 // as the task sees them; nil: those with which the program starts
	Mode     uint32  // the permission bits of the key
	// Serve receives the listening socket of the folder, and must close it in the end, even if
	// Start fails. Start calls Serve once, before the program runs. Serve does not block.
	Serve func(listener *os.File)
}

// Identified is implemented by a Task that can have an Identity.
type Identified interface {
	// ResumeIdentity returns the files that an adopted task has, and replaces its socket with a new
	// one. Errors: CodeNotFound if the task has no identity or has ended.
	ResumeIdentity(ctx context.Context) (files IdentityFiles, listener *os.File, err error)
	// RenewIdentity replaces all files at once, with the same owner and mode. The program then gets
	// the signal, unless the signal is "" or the certificates, the key and the bundle are
	// unchanged. The call returns when the signal is sent.
	//
	// If the task has these files already, the call only sends a signal that an earlier call still
	// owes, even a call of an earlier daemon. The call does nothing if the task has ended.
	RenewIdentity(ctx context.Context, files IdentityFiles, signal string) error
}

// Visitable is implemented by a Task that lets the daemon into the folder of its Identity.
type Visitable interface {
	// VisitIdentity calls f with the current version, and with a path to a directory for notes.
	// The notes need no disk, last as long as the task, and cannot be written by the task. The
	// files do not change during the call. f is not called if the task has ended. Errors: that of
	// f; CodeNotFound if the task has no identity.
	VisitIdentity(ctx context.Context, f func(current IdentityVersion, notes string) error) error
}
