// Package image keeps the images of a node for the process executor, which runs them without a Docker Engine. It gets them from a
// registry, a file or a folder, and unpacks each layer once, into a folder that overlayfs takes as a lower one.
//
// It does not mount, run or confine anything, and does not decide which images a node keeps or may run. An image that a node has is for
// every caller: who may run it is decided before.
//
// Invariants: a layer below its own name, and an image in List, are whole, whatever was killed when; every byte is checked against the
// digest of the image; credentials are in no error, log or file; nothing of a layer is written outside of its folder.
//
// Errors: CodeInvalid, CodeTooLarge, CodeCorrupt and CodeUnsupported say that this image can never run here. CodeNotFound, CodeDenied and
// CodeUnauthentic ask for somebody's help, CodeUnavailable and CodeTimeout for patience.
package image

import (
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
)

// Image is an image that a node has. It stays until its Hold is released.
type Image struct {
	Digest string    // of its manifest for this node's platform; of its configuration if a docker-archive has no manifest
	Layers []string  // their folders, lowest first; all are in one folder
	Config v1.Config // what it asks for: entrypoint, command, environment, user, working folder, volumes, ports, stop signal, health check

	Health *dockerspec.HealthcheckConfig // its health check, of which Config lacks a part; nil: it has none

	hold *os.File
}

// Hold returns the file that keeps the image on the node: while any process has it open, Prune leaves the image alone. Give it to the
// process that must have the image for as long as it lives, and the kernel releases it with that process.
func (i *Image) Hold() *os.File { return i.hold }

// Close releases the caller's own hold.
func (i *Image) Close() error { return i.hold.Close() }
