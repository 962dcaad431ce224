package main

import (
	"errors"
	"fmt"
	"go/format"
	"slices"
	"strconv"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// This file reads and checks the rules of fields, whose words api/field_rules.proto explains.

const (
	fieldRulesFile = "field_rules.proto"
	isOption       = 51100
	fieldsOption   = 51101
	// listedMax limits how many fields may take their rules from the (fields) option of their
	// message. Never raise the limit: a new field must state its own rules.
	listedMax = 500
)

// The questions about a field, each as the list of its answers.
const (
	readers = "public private sensitive global"
	guard   = "signed checked obeyed ignored"
	audit   = "audited unaudited"
	change  = "replaces stays"
	inspect = "uninspected"
)

var questions = []string{readers, guard, audit, change, inspect}

// fieldRule maps a question to its answer, and the key of a word such as since=8 to its value.
type fieldRule map[string]string

// parseRule returns the rule that the words state.
func parseRule(words []string) (fieldRule, error) {
	rule := fieldRule{}
	for _, word := range words {
		key, value, _ := strings.Cut(word, "=")
		var err error
		switch key {
		case "since":
			// Refuse a leading zero: 0 is not an apply version, and the generated table would read
			// 013 as an octal number.
			if _, err = strconv.ParseUint(value, 10, 32); strings.HasPrefix(value, "0") {
				value = ""
			}
		case "place":
			_, err = strconv.ParseFloat(value, 64)
		case "docker":
			if strings.HasPrefix(value, ".") {
				value = "TaskTemplate.ContainerSpec" + value
			}
		default:
			value = ""
			for _, q := range questions {
				if slices.Contains(strings.Fields(q), word) {
					key, value = q, word
				}
			}
		}
		if err != nil || value == "" {
			return nil, fmt.Errorf("the word %q is unknown", word)
		}
		if rule[key] != "" {
			return nil, fmt.Errorf("the word %q contradicts or repeats another word", word)
		}
		rule[key] = value
	}
	return rule, nil
}

// takeWords returns the words of an option, and removes the option, so that the generated
// descriptors are the same with and without rules.
func takeWords(d protoreflect.Descriptor, option protoreflect.FieldNumber) (words []string) {
	options := d.Options().ProtoReflect()
	for f, v := range options.Range {
		if f.Number() == option {
			words = strings.Fields(v.String())
			options.Clear(f)
		}
	}
	return words
}

// fieldRules holds the rules of all fields.
type fieldRules struct {
	fields []protoreflect.FieldDescriptor // in the order of the files
	of     map[protoreflect.FullName]fieldRule
	listed map[protoreflect.FullName]bool // the option of the field's message lists the field
}

// readFieldRules takes the rules out of the files. The error names each rule that is missing.
func readFieldRules(files linker.Files) (*fieldRules, error) {
	r := &fieldRules{of: map[protoreflect.FullName]fieldRule{}, listed: map[protoreflect.FullName]bool{}}
	for _, file := range files {
		if err := r.read(file.Messages()); err != nil {
			return nil, err
		}
	}
	return r, r.check()
}

func (r *fieldRules) read(messages protoreflect.MessageDescriptors) error {
	for i := range messages.Len() {
		m := messages.Get(i)
		if m.IsMapEntry() {
			continue
		}
		common, err := r.readCommon(m)
		if err != nil {
			return fmt.Errorf("%s: %w", m.FullName(), err)
		}
		for _, f := range fieldsOf(m) {
			rule, err := parseRule(takeWords(f, isOption))
			if err != nil {
				return fmt.Errorf("%s: %w", f.FullName(), err)
			}
			for key, value := range common {
				if r.listed[f.FullName()] && rule[key] == "" {
					rule[key] = value
				}
			}
			r.fields, r.of[f.FullName()] = append(r.fields, f), rule
		}
		if err := r.read(m.Messages()); err != nil {
			return err
		}
	}
	return nil
}

// readCommon returns the rule that a message states for some fields, and marks these as listed.
func (r *fieldRules) readCommon(m protoreflect.MessageDescriptor) (fieldRule, error) {
	words := takeWords(m, fieldsOption)
	for ; len(words) > 0; words = words[1:] {
		var first, last protoreflect.FieldNumber
		if n, _ := fmt.Sscanf(words[0], "%d-%d", &first, &last); n == 0 {
			break
		}
		for n := first; n <= max(first, last); n++ {
			f := m.Fields().ByNumber(n)
			if f == nil {
				return nil, fmt.Errorf("the option (fields) lists the number %d, which no field has", n)
			}
			r.listed[f.FullName()] = true
		}
	}
	return parseRule(words)
}

func fieldsOf(m protoreflect.MessageDescriptor) (all []protoreflect.FieldDescriptor) {
	for i := range m.Fields().Len() {
		all = append(all, m.Fields().Get(i))
	}
	return all
}

// fieldsBelow returns the fields of the message that f holds, if any.
func fieldsBelow(f protoreflect.FieldDescriptor) []protoreflect.FieldDescriptor {
	if f.IsMap() {
		f = f.MapValue()
	}
	if f.Message() == nil {
		return nil
	}
	return fieldsOf(f.Message())
}

// check demands an answer from a field if another field of its message has one, or if its message
// reaches tasks or guarded nodes, or is part of a service's spec.
func (r *fieldRules) check() error {
	var problems []string
	need := func(question string, fields []protoreflect.FieldDescriptor) {
		for _, f := range fields {
			if r.of[f.FullName()][question] == "" {
				problems = append(problems, fmt.Sprintf("%s needs one of the words: %s", f.FullName(), question))
			}
		}
	}
	inSpec := map[protoreflect.FullName]bool{}
	var markSpec func(protoreflect.FieldDescriptor)
	markSpec = func(f protoreflect.FieldDescriptor) {
		if !inSpec[f.FullName()] {
			inSpec[f.FullName()] = true
			for _, below := range fieldsBelow(f) {
				markSpec(below)
			}
		}
	}
	for _, f := range r.fields {
		if f.Parent().Name() == "ServiceSpec" {
			markSpec(f)
		}
	}
	for _, f := range r.fields {
		rule, message := r.of[f.FullName()], f.ContainingMessage()
		for _, q := range []string{readers, guard, audit, change} {
			if rule[q] != "" {
				need(q, fieldsOf(message))
			}
		}
		if rule[readers] == "public" || inSpec[f.FullName()] {
			need(readers, fieldsBelow(f))
		}
		if rule[guard] != "" && rule[guard] != "ignored" {
			need(guard, fieldsBelow(f))
		}
		if (inSpec[f.FullName()] || rule[audit] == "audited") && !r.listed[f.FullName()] && rule["since"] == "" {
			problems = append(problems, fmt.Sprintf("%s needs the word since=N, with the current ApplyVersion", f.FullName()))
		}
		// Only these messages have code that enforces the answer.
		if rule[change] != "" && message.Name() != "TaskSpec" || rule[readers] == "global" && message.Name() != "Cluster" {
			problems = append(problems, fmt.Sprintf("%s has a word that has no effect in this message", f.FullName()))
		}
	}
	if len(r.listed) > listedMax {
		problems = append(problems, fmt.Sprintf("the options (fields) list %d fields instead of %d: a new field states its own words",
			len(r.listed), listedMax))
	}
	if len(problems) == 0 {
		return nil
	}
	slices.Sort(problems)
	return errors.New("the rules of fields do not follow api/" + fieldRulesFile + ":\n" + strings.Join(slices.Compact(problems), "\n"))
}

// table returns the generated file of package fieldrule. A switch costs nothing at the start of a
// program.
func (r *fieldRules) table() ([]byte, error) {
	code := []byte(`// Code generated by tools/genproto from api/*.proto. DO NOT EDIT.

package fieldrule

func ruleOf(field string) Rule {
switch field {
`)
	for _, f := range r.fields {
		rule := r.of[f.FullName()]
		var words, parts []string
		for _, q := range questions {
			if word := rule[q]; word != "" {
				words = append(words, strings.ToUpper(word[:1])+word[1:])
			}
		}
		add := func(form, value string) {
			if value != "" {
				parts = append(parts, fmt.Sprintf(form, value))
			}
		}
		add("words: %s", strings.Join(words, "|"))
		add("Since: %s", rule["since"])
		add("Place: %s", rule["place"])
		add("Docker: %q", rule["docker"])
		if len(parts) > 0 {
			code = fmt.Appendf(code, "case %q:\nreturn Rule{%s}\n", f.FullName(), strings.Join(parts, ", "))
		}
	}
	return format.Source(append(code, "}\nreturn Rule{}\n}\n"...))
}

// finish removes the last traces of the rules from a file, and adds each field's first version to
// the comment that becomes the field's Go documentation.
func (r *fieldRules) finish(file *descriptorpb.FileDescriptorProto) {
	file.Dependency = slices.DeleteFunc(file.Dependency, func(name string) bool { return name == fieldRulesFile })
	for _, at := range file.GetSourceCodeInfo().GetLocation() {
		const messageType, field = 4, 2 // the numbers of these fields in descriptor.proto
		if len(at.Path) < 2 || at.Path[0] != messageType {
			continue
		}
		m := file.MessageType[at.Path[1]]
		if proto.Size(m.Options) == 0 {
			m.Options = nil
		}
		if len(at.Path) != 4 || at.Path[2] != field {
			continue
		}
		f := m.Field[at.Path[3]]
		if proto.Size(f.Options) == 0 {
			f.Options = nil
		}
		if since := r.of[protoreflect.FullName(file.GetPackage()+"."+m.GetName()+"."+f.GetName())]["since"]; since != "" {
			at.LeadingComments = new(at.GetLeadingComments() + " Requires apply version " + since + ".\n")
		}
	}
}
