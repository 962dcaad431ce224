package main

import (
	"context"
	"fmt"
	"io"
	"io/fs"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// readProto returns the messages, fields, enums, enum values, services and RPCs of api/*.proto.
func readProto(tree fs.FS) (facts, error) {
	dir, err := fs.Sub(tree, "api")
	if err != nil {
		return nil, err
	}
	names, err := fs.Glob(dir, "*.proto")
	if err != nil {
		return nil, err
	}
	open := func(name string) (io.ReadCloser, error) { return dir.Open(name) }
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{Accessor: open})}
	files, err := compiler.Compile(context.Background(), names...)
	if err != nil {
		return nil, err
	}
	found := facts{}
	for _, file := range files {
		err := walk.Descriptors(file, func(d protoreflect.Descriptor) error {
			found["proto "+string(d.FullName())] = describe(d)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return found, nil
}

// describe returns the properties of a definition that peers and stored data depend on.
func describe(d protoreflect.Descriptor) string {
	switch d := d.(type) {
	case protoreflect.FieldDescriptor:
		return describeField(d)
	case protoreflect.EnumValueDescriptor:
		return fmt.Sprintf("%s = %d", d.Parent().Name(), d.Number())
	case protoreflect.MethodDescriptor:
		stream := map[bool]string{true: "stream "}
		return fmt.Sprintf("(%s%s) returns (%s%s)",
			stream[d.IsStreamingClient()], d.Input().FullName(), stream[d.IsStreamingServer()], d.Output().FullName())
	}
	return ""
}

func describeField(f protoreflect.FieldDescriptor) string {
	kind := f.Kind().String()
	if f.Message() != nil {
		kind = string(f.Message().FullName())
	} else if f.Enum() != nil {
		kind = string(f.Enum().FullName())
	}
	switch {
	case f.Cardinality() == protoreflect.Repeated:
		kind = "repeated " + kind
	case f.HasOptionalKeyword():
		kind = "optional " + kind
	case f.ContainingOneof() != nil:
		kind = fmt.Sprintf("oneof %s %s", f.ContainingOneof().Name(), kind)
	}
	return fmt.Sprintf("%s = %d", kind, f.Number())
}
