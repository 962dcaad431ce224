package main

import (
	"context"
	"crypto/sha256"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// A manager makes a change once for each request ID, however often it is asked. One run of wardenctl may change several objects, so each
// change has an ID of its own, which follows from that of the run, the call and the object. The same command with the same --request-id
// thus sends the same IDs again.

const (
	requestTries = 3 // how often one call is sent
	requestPause = 200 * time.Millisecond
	requestSoon  = 2 * time.Second // a call that took longer to fail is not sent again: the manager has tried for long enough
)

// requestIDMax leaves room for what changeID adds, and for the manager's own marks.
const requestIDMax = warden.RequestIDMax - 18

// checkRequestID checks --request-id. Errors: CodeUsage.
func checkRequestID(id string) error {
	if err := api.CheckRequestID(id, requestIDMax); err != nil {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "reading --request-id", "%w", err),
			"use a new random text for each change, such as the output of `uuidgen`")
	}
	return nil
}

// changeID returns the request ID of one change of the run; again counts earlier ones that were the same. Pure.
func changeID(run, method string, request any, again int) string {
	what := method + "\x00" + target(request)
	if again > 0 {
		what += "\x00" + strconv.Itoa(again)
	}
	sum := sha256.Sum256([]byte(what))
	return run + "." + warden.Base36(sum[:6], 10)
}

// newChange returns the request ID of the next change. A command that names one object twice asks for two changes, so that "service rm web web"
// says that the second web is not there.
func (d *daemon) newChange(method string, request any) string {
	for again := 0; ; again++ {
		id := changeID(d.run, method, request, again)
		if _, done := d.done.Load(id); !done {
			return id
		}
	}
}

// target returns what a request names as the object to change: a reference, the name of what it creates, or a new unlock key.
func target(request any) string {
	switch r := request.(type) {
	case interface{ GetUnlockRecipient() []byte }: // a run that makes another unlock key makes another change: it shows that key
		return string(r.GetUnlockRecipient())
	case interface{ GetRootCert() []byte }: // … or another root: it has written that key to a file
		return string(r.GetRootCert())
	case interface{ GetReference() string }:
		return r.GetReference()
	case interface{ GetName() string }:
		return r.GetName()
	case interface{ GetRegistry() string }:
		return r.GetRegistry()
	case interface{ GetSpec() *api.ServiceSpec }:
		return r.GetSpec().GetName()
	}
	return "" // the cluster, or a new join token
}

// once sends a change with its request ID. It sends it again with the same ID if the answer was lost, or if there was no leader for a moment.
func (d *daemon) once(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	d.changes.Store(true)
	id := d.newChange(method, request)
	ctx = metadata.AppendToOutgoingContext(ctx, api.RequestIDKey, id)
	for try := 1; ; try++ {
		start := time.Now()
		err := call(ctx, method, request, reply, conn, opts...)
		if err == nil {
			d.done.Store(id, true)
		}
		if try == requestTries || time.Since(start) > requestSoon || !lost(err) || d.dialErr.Load() != nil {
			return err
		}
		if !warden.Sleep(ctx, requestPause) {
			return err
		}
		proto.Reset(reply.(proto.Message))
	}
}

// lost reports whether the outcome of a call that ended with the error is unknown.
func lost(err error) bool {
	return err != nil && api.Transient(err) && warden.CodeOf(api.FromError(err)) != warden.CodeConflict
}

// isChange reports whether a method of one answer changes the cluster.
func isChange(method string) bool {
	switch method {
	case api.Control_List_FullMethodName, api.Control_Status_FullMethodName, api.Control_DiagnoseNetwork_FullMethodName, api.Control_ResolveImage_FullMethodName, api.Control_Images_FullMethodName,
		api.Control_ExplainPlacement_FullMethodName:
		return false
	}
	return strings.HasPrefix(method, "/"+api.Control_ServiceDesc.ServiceName+"/")
}
