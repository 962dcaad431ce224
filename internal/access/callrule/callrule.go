// Package callrule reads the rule that stands beside each call in api/*.proto: who may make the
// call, how the audit log names it, and which apply version it needs. Package policy
// decides by these rules, and package control enforces them.
package callrule

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Of returns the rules of the calls in the files, by full gRPC method name. It leaves out a call
// whose rule is missing or incomplete, so that the policy denies the call as unknown.
func Of(files ...protoreflect.FileDescriptor) map[string]*Rule {
	rules := map[string]*Rule{}
	for _, file := range files {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				m := service.Methods().Get(j)
				if r := proto.GetExtension(m.Options(), E_Rule).(*Rule); r.complete() {
					rules["/"+string(service.FullName())+"/"+string(m.Name())] = r
				}
			}
		}
	}
	return rules
}

func (r *Rule) complete() bool {
	if r.GetScope() == Rule_NO_SCOPE || r.May == "" {
		return false
	}
	needsAction := r.Scope != Rule_AT_SOCKET
	if needsAction && r.Action == "" {
		return false
	}
	needsRight := r.Scope == Rule_IN_CLUSTER || r.Scope == Rule_IN_ZONE
	hasRight := r.Right != Rule_NO_RIGHT
	return hasRight == needsRight
}
