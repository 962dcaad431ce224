package store

import (
	"io"

	"warden/api"
	"warden/store/state"
)

// This file repeats the names of package state, so that a user of a Store needs only one import.

type (
	// State is the replicated state without raft. See [state.State].
	State = state.State
	// View is an immutable copy of the state at one index. See [state.View].
	View = state.View
	// Trial is a private copy of the state on which commands can be tried. See [state.Trial].
	Trial = state.Trial
	// Record is the interface that all records implement. See [state.Record].
	Record = state.Record
	// Key identifies one record. See [state.Key].
	Key = state.Key
	// Refusal says which record a command may not put or remove. See [state.Refusal].
	Refusal = state.Refusal
)

// ReservedNetworks lists the names that no network can have. See [state.ReservedNetworks].
var ReservedNetworks = state.ReservedNetworks

// WitnessMax is the longest interval that one WitnessTime can add. See [state.WitnessMax].
const WitnessMax = state.WitnessMax

// NewState returns an empty state. See [state.New].
func NewState() *State { return state.New() }

// ReadState reads a state from a snapshot. See [state.Read].
func ReadState(r io.Reader) (*State, error) { return state.Read(r) }

// WriteSnapshot writes a snapshot that holds the objects. See [state.WriteSnapshot].
func WriteSnapshot(w io.Writer, objects ...*api.Object) error {
	return state.WriteSnapshot(w, objects...)
}

// Wrap returns the record as an Object. See [state.Wrap].
func Wrap(r Record) *api.Object { return state.Wrap(r) }

// Unwrap is the inverse of Wrap. See [state.Unwrap].
func Unwrap(o *api.Object) (api.Kind, Record) { return state.Unwrap(o) }

// Noun returns the name that users know the kind by, such as "secret version".
func Noun(kind api.Kind) string { return state.Noun(kind) }

// SecretVersionID returns the ID of a version of a secret or config.
func SecretVersionID(secretID string, version uint64) string {
	return state.SecretVersionID(secretID, version)
}

// HostCanHave reports whether the node's host can have the token.
func HostCanHave(n *api.Node, t *api.Token) bool { return state.HostCanHave(n, t) }

// ExposureID returns the ID of the exposure of a secret version to a node.
func ExposureID(nodeID, secretID string, version uint64) string {
	return state.ExposureID(nodeID, secretID, version)
}

// KeepsVolume reports whether the volume still belongs to s, the service that has the name in the
// volume's record. s may be nil.
func KeepsVolume(s *api.Service, v *api.Volume, applyVersion uint32) bool {
	return state.KeepsVolume(s, v, applyVersion)
}

// HiddenPart names a part of the spec whose value a narrowed view has hidden. See
// [state.HiddenPart].
func HiddenPart(spec *api.TaskSpec) string { return state.HiddenPart(spec) }

// VolumeID returns the ID of a node's volume.
func VolumeID(nodeID, name string) string { return state.VolumeID(nodeID, name) }

// Sees reports whether the grants show a record of the kind with these zones. See [state.Sees].
func Sees(grants []*api.Grant, kind api.Kind, zones []string) bool {
	return state.Sees(grants, kind, zones)
}

// CharterEntryID is [state.CharterEntryID].
func CharterEntryID(zone string, number uint64) string { return state.CharterEntryID(zone, number) }

// CharterSpecID is [state.CharterSpecID].
func CharterSpecID(zone string, hash []byte) string { return state.CharterSpecID(zone, hash) }

// RemovedNode returns those fields of a removed node's record that its tombstone keeps.
func RemovedNode(t *api.Tombstone) *api.Node { return state.RemovedNode(t) }

// Fenced is state.Fenced.
func Fenced(s *api.Service, t *api.Task) bool { return state.Fenced(s, t) }
