package callrule_test

import (
	"testing"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"warden/internal/access/callrule"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func TestOnlyCompleteRulesCount(t *testing.T) {
	for rule, want := range map[string]bool{
		`right: VIEW scope: IN_ZONE may: "m" action: "a"`:      true,
		`scope: ANY_OPERATOR may: "m" action: "a"`:             true,
		`scope: AT_SOCKET may: "m"`:                            true,
		``:                                                     false,
		`right: VIEW may: "m" action: "a"`:                     false,
		`scope: IN_ZONE may: "m" action: "a"`:                  false,
		`right: VIEW scope: IN_ZONE action: "a"`:               false,
		`right: VIEW scope: IN_CLUSTER may: "m"`:               false,
		`right: VIEW scope: ANY_OPERATOR may: "m" action: "a"`: false,
	} {
		if rule != "" {
			rule = "options {[warden.call.rule] {" + rule + "}}"
		}
		text := `name: "x.proto" message_type {name: "M"} service {name: "S" method {name: "Do" input_type: ".M" output_type: ".M" ` + rule + "}}"
		var described descriptorpb.FileDescriptorProto
		if err := prototext.Unmarshal([]byte(text), &described); err != nil {
			t.Fatal(err)
		}
		file, err := protodesc.NewFile(&described, nil)
		if err != nil {
			t.Fatal(err)
		}
		if _, got := callrule.Of(file)["/S/Do"]; got != want {
			t.Errorf("Of(a call with %q) has the call: %v, want %v", rule, got, want)
		}
	}
}
