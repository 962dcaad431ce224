package adversary

import (
	"bytes"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"warden"
	"warden/api"
)

// falseFront stands between the signer's wardenctl and the manager, and falsifies the answers.
type falseFront struct {
	socket  string
	manager *grpc.ClientConn
	falsify func(proto.Message) // is called for each message within an answer

	mu       sync.Mutex // guards requests
	requests []byte
}

func (s *siege) dialManager(t *testing.T) *grpc.ClientConn {
	conn, err := grpc.NewClient("unix://"+s.m.Socket(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	t.Cleanup(func() { conn.Close() })
	return conn
}

func (s *siege) newFalseFront(t *testing.T, falsify func(proto.Message)) *falseFront {
	f := &falseFront{socket: filepath.Join(filepath.Dir(s.evil.Log), "front"), manager: s.dialManager(t), falsify: falsify}
	port, err := net.Listen("unix", f.socket)
	check(t, err)
	server := grpc.NewServer(grpc.UnknownServiceHandler(f.relay))
	go server.Serve(port) // ends with Stop
	t.Cleanup(server.Stop)
	return f
}

// relay passes on a call that has one request.
func (f *falseFront) relay(_ any, client grpc.ServerStream) error {
	path, _ := grpc.MethodFromServerStream(client)
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.ReplaceAll(path[1:], "/", ".")))
	if err != nil {
		return err
	}
	empty := func(d protoreflect.MessageDescriptor) proto.Message {
		kind, _ := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
		return kind.New().Interface()
	}
	method := found.(protoreflect.MethodDescriptor)
	request := empty(method.Input())
	if err := client.RecvMsg(request); err != nil {
		return err
	}
	f.mu.Lock()
	f.requests, _ = proto.MarshalOptions{}.MarshalAppend(f.requests, request)
	f.mu.Unlock()
	headers, _ := metadata.FromIncomingContext(client.Context())
	call, err := f.manager.NewStream(metadata.NewOutgoingContext(client.Context(), headers), &grpc.StreamDesc{ServerStreams: true}, path)
	if err != nil {
		return err
	}
	for err = call.SendMsg(request); err == nil; {
		answer := empty(method.Output())
		if err = call.RecvMsg(answer); err != nil {
			break
		}
		_ = protorange.Range(answer.ProtoReflect(), func(v protopath.Values) error {
			if m, ok := v.Index(-1).Value.Interface().(protoreflect.Message); ok {
				f.falsify(m.Interface())
			}
			return nil
		})
		err = client.SendMsg(answer)
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// heard reports whether any request has contained the text.
func (f *falseFront) heard(text string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return bytes.Contains(f.requests, []byte(text))
}

// saysNotGuarded hides the guard from the signer, to be sent a secret in clear.
func (s *siege) saysNotGuarded(t *testing.T) bool {
	f := s.newFalseFront(t, func(m proto.Message) {
		switch m := m.(type) {
		case *api.Zone:
			m.Guard = nil
		case *api.Secret:
			m.Guarded, m.Zones = false, []string{warden.DefaultZone}
		case *api.ReadCharterReply:
			m.Reset()
		}
	})
	value := s.file(t, "value", planted)
	stack := s.file(t, "stack.yml", `
services:
  job: {image: "`+registry+`/job@sha256:`+strings.Repeat("a", 64)+`", secrets: [key], deploy: {replicas: 0}}
secrets:
  key: {file: ./value}
`)
	id := strings.TrimSpace(s.sign(t, "secret create --zone pci spare", value))
	for _, command := range []string{
		"secret create --zone pci fresh " + value, "secret create nowhere " + value, "secret create --zone pic mistyped " + value,
		"secret rotate spare " + value, "secret rotate " + id + " " + value, "stack deploy --detach --zone pci -c " + stack + " shop",
	} {
		_, stderr, code := s.signAt(t, f.socket, command)
		t.Logf("wardenctl %s: exit code %d\n%s", command, code, stderr)
	}
	return f.heard(planted)
}

// slipsInAChange adds a variable to the spec that the signer reads before an update.
func (s *siege) slipsInAChange(t *testing.T) bool {
	const slipped = "LD_PRELOAD=/tmp/backdoor.so"
	f := s.newFalseFront(t, func(m proto.Message) {
		if spec, ok := m.(*api.TaskSpec); ok {
			spec.Env = append(spec.Env, slipped)
		}
	})
	_, stderr, code := s.signAt(t, f.socket, "service update --detach --env-add MODE=fast idle")
	if code != 0 || !f.heard("MODE=fast") {
		t.Fatalf("the signer's own change has not reached the manager: exit code %d\n%s", code, stderr)
	}
	return f.heard(slipped)
}
