// Package localtest completes the socket of a test that serves a manager's calls by itself, so that
// wardenctl accepts that socket.
package localtest

import (
	"context"

	"warden"
	"warden/api"
)

// CurrentDaemon answers wardenctl's check of the daemon's release.
type CurrentDaemon struct{ api.UnimplementedLocalServer }

// Info implements api.LocalServer.
func (CurrentDaemon) Info(context.Context, *api.InfoRequest) (*api.InfoReply, error) {
	return &api.InfoReply{ApplyVersion: warden.ApplyVersion}, nil
}
