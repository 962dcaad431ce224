// Package image stores a node's images for the process executor, which runs them without a Docker
// Engine. It fetches images from a registry, a file or a folder. It unpacks each layer once, into a
// folder that can serve as a lower layer of overlayfs.
//
// It does not mount, run or confine anything, and does not decide which images a node keeps or may
// run. Every caller can get any image that the node has, so callers must check permission first.
//
// The store needs Linux. The functions that only ask a registry build on every system.
//
// If the program has called [Main] and runs as root, a confined child speaks with registries and
// decompresses. The store distrusts that child: it checks the manifests against the reference, the
// configuration against the manifest, and the layers against the configuration.
//
// Invariants:
//   - A layer under its final name and an image in List are complete, even after a crash.
//   - Every byte is checked against the digest of the image.
//   - Credentials appear in no error, log or file, and are not sent to a mirror.
//   - Unpacking a layer writes nothing outside the layer's folder.
//
// CodeInvalid, CodeTooLarge, CodeCorrupt and CodeUnsupported mean that the image can never run on
// this node. CodeNotFound, CodeDenied and CodeUnauthentic mean that a person must act.
// CodeUnavailable and CodeTimeout mean that a later retry may succeed.
package image

import (
	"os"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
)

// unpacking is how many layers a store unpacks at once.
const unpacking = 3

// Image is an image that is stored on the node. It cannot be pruned while its Hold file is open.
type Image struct {
	// Digest is the digest of the manifest for this node's platform. For a docker-archive without a
	// manifest, it is the digest of the configuration.
	Digest string
	// Layers lists the folders of the layers, lowest first.
	Layers []string
	// Config holds the image's defaults: entrypoint, command, environment, user, working folder,
	// volumes, ports, stop signal and health check.
	Config v1.Config

	// Health is the image's complete health check, or nil. Config has only some of its fields.
	Health *dockerspec.HealthcheckConfig

	// Unconfirmed is set if the image is the node's copy of a tag that the registry could not
	// confirm. It says why.
	Unconfirmed error

	hold *os.File
}

// Hold returns the file that keeps the image on the node. Prune skips the image while any process
// has this file open. Pass the file to a process that needs the image for its whole life; the
// kernel releases the hold when that process exits.
func (i *Image) Hold() *os.File { return i.hold }

// Close releases the caller's own hold.
func (i *Image) Close() error { return i.hold.Close() }
