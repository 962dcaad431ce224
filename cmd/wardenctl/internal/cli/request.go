package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
)

// A manager makes a change only once per request ID, however often the request is sent. One run of
// wardenctl may change several objects, so each change has its own ID, derived from the run's ID,
// the method and the object. Repeating a command with the same --request-id therefore sends the
// same IDs.

const (
	requestTries = 3 // maximum attempts per call
	requestPause = 200 * time.Millisecond
	// A call that takes longer than requestSoon to fail is not retried, because the manager has
	// already retried it.
	requestSoon = 2 * time.Second
)

// requestIDMax leaves room for the suffixes that changeID and the manager add.
const requestIDMax = warden.RequestIDMax - 18

// checkRequestID checks --request-id. Errors: CodeUsage.
func checkRequestID(id string) error {
	if err := api.CheckRequestID(id, requestIDMax); err != nil {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "reading --request-id", "%w", err),
			"use a new random text for each change, such as the output of `uuidgen`")
	}
	return nil
}

// changeID returns the request ID of one change in a run. again is the number of identical earlier
// changes. Pure.
func changeID(run, method string, request any, again int) string {
	what := method + "\x00" + target(request)
	if again > 0 {
		what += "\x00" + strconv.Itoa(again)
	}
	sum := sha256.Sum256([]byte(what))
	return run + "." + warden.Base36(sum[:6], 10)
}

// newChange returns the request ID of the next change. An object that is named twice gets two IDs,
// so that "service rm web web" reports that the second web does not exist.
func (d *Daemon) newChange(method string, request any) string {
	for again := 0; ; again++ {
		id := changeID(d.Run, method, request, again)
		if _, done := d.done.Load(id); !done {
			return id
		}
	}
}

type byContentKey struct{}

// ByContent returns a context in which the ID of a change depends on its whole request. It is for a
// command that plans anew when it is repeated, and may then send another change of the same object.
func ByContent(ctx context.Context) context.Context {
	return context.WithValue(ctx, byContentKey{}, true)
}

// target returns what a request names as the object to change: a reference, the name of what it
// creates, or a new unlock key.
func target(request any) string {
	switch r := request.(type) {
	case interface{ GetUnlockRecipient() []byte }:
		// A new unlock key is a different change, because the run shows that key to the user.
		return string(r.GetUnlockRecipient())
	case interface{ GetRootCert() []byte }: // so is a new root, whose key the run has saved
		return string(r.GetRootCert())
	case *api.AddBackupRecipientRequest: // and a new backup key
		return r.GetKey()
	case *api.PushCharterRequest: // and each part of a charter
		encoded, _ := proto.Marshal(r) // A request that cannot be encoded is never sent.
		return string(encoded)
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

// once sends a change with its request ID. It sends it again with the same ID if the answer was
// lost, or if there was no leader for a moment.
func (d *Daemon) once(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker,
	opts ...grpc.CallOption) error {
	d.changes.Store(true)
	var content []byte
	if ctx.Value(byContentKey{}) != nil {
		// A request that cannot be encoded is never sent.
		content, _ = proto.MarshalOptions{Deterministic: true}.Marshal(request.(proto.Message))
	}
	id := d.newChange(method+string(content), request)
	ctx = metadata.AppendToOutgoingContext(ctx, api.RequestIDKey, id)
	for try := 1; ; try++ {
		start := time.Now()
		err := call(ctx, method, request, reply, conn, opts...)
		if err == nil {
			d.done.Store(id, true)
		}
		if try == requestTries || time.Since(start) > requestSoon || !Lost(err) || d.DialErr.Load() != nil {
			return err
		}
		if !warden.Sleep(ctx, requestPause) {
			return err
		}
		proto.Reset(reply.(proto.Message))
	}
}

// Lost reports whether the outcome of a call that ended with the error is unknown.
func Lost(err error) bool {
	return err != nil && api.Transient(err) && Code(err) != warden.CodeConflict
}

// isChange reports whether a unary method changes the cluster.
func isChange(method string) bool {
	switch method {
	case api.Control_List_FullMethodName, api.Control_Status_FullMethodName, api.Control_DiagnoseNetwork_FullMethodName,
		api.Control_ResolveImage_FullMethodName, api.Control_Images_FullMethodName,
		api.Control_ExplainPlacement_FullMethodName, api.Control_CheckPlan_FullMethodName, api.Control_CheckAudit_FullMethodName,
		api.Control_WhoAmI_FullMethodName,
		api.Control_IdentityStatus_FullMethodName, api.Control_ReadCharter_FullMethodName, api.Control_ReportRefusal_FullMethodName:
		return false
	}
	return strings.HasPrefix(method, "/"+api.Control_ServiceDesc.ServiceName+"/")
}

// checkedStream refuses to send text that checkText refuses.
type checkedStream struct{ grpc.ClientStream }

// SendMsg sends a message.
func (s checkedStream) SendMsg(m any) error {
	if err := checkText(m); err != nil {
		return err
	}
	return s.ClientStream.SendMsg(m)
}

// checkText refuses a message that contains invalid UTF-8, which protobuf cannot carry. The error
// names the text, but never quotes a key or a value after "=". Errors: CodeInvalid.
func checkText(message any) error {
	m, ok := message.(proto.Message)
	if !ok {
		return nil
	}
	found := errors.New("found")
	var bad string
	if err := protorange.Range(m.ProtoReflect(), func(p protopath.Values) error {
		last := p.Index(-1)
		texts := []any{last.Value.Interface()}
		if last.Step.Kind() == protopath.MapIndexStep {
			texts = append(texts, last.Step.MapIndex().Interface())
		}
		for _, text := range texts {
			if s, ok := text.(string); ok && !utf8.ValidString(s) {
				bad = s
				return found
			}
		}
		return nil
	}); err == nil {
		return nil
	}
	what := "the argument"
	if key, _, ok := strings.Cut(bad, "="); ok && utf8.ValidString(key) {
		what, bad = "the value of", key
	} else if at := ui.SecretText().FindStringIndex(bad); at != nil {
		bad = bad[:at[1]]
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s %q is not UTF-8 text", what, warden.Clip(bad)),
		"it probably has another encoding, such as ISO 8859-1: check `locale charmap`, and use a UTF-8 terminal")
}
