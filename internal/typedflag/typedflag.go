// Package typedflag connects a tree of commands to the parsers of package typed. Commands declare
// their flags as usual. The type of a flag, and the word for its value in the help, select the
// parser, the warnings, and whether an editor's invisible characters are dropped.
package typedflag

import (
	"encoding/csv"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/internal/invisible"
	"warden/internal/lazy"
	"warden/internal/typed"
)

// nameWords has the words of the help that stand for names, addresses and numbers. A value with
// another word, such as FILE, COMMAND or KEY=VALUE, may be data and stays as it is.
var nameWords = strings.Fields(`address capability dest destination domain driver grant group hash host id image issuer kind kind=n
	[kind/]name manager n name names network node number operator port prefix range server service service[.slot] service=replicas
	signal ulimit url user zone bytes cpus duration ratio time`)

var doubts = map[string]func(string) *typed.Doubt{
	"bytes": typed.MemoryDoubt, "cpus": typed.CPUsDoubt, "duration": typed.DurationDoubt, "time": typed.TimeDoubt,
}

// partDoubts has the doubts about the parts of a flag that takes KEY=VALUE, or several with commas.
var partDoubts = map[string]map[string]func(string) *typed.Doubt{
	"mount":   {"tmpfs-size": typed.SizeDoubt},
	"log-opt": {"max-size": typed.SizeDoubt},
}

// A Doubter is the value of a flag that has its own doubts. It passes each to warn, with the part
// of the text that the doubt is about. warn ignores a nil doubt.
type Doubter interface {
	Doubt(text string, warn func(part string, d *typed.Doubt))
}

// Adopt takes over the flags and arguments of cmd and of all commands below it. Call it once, on
// the complete tree. names lists the flags that take a name although their help does not say so.
func Adopt(cmd *cobra.Command, warn func(string), names ...string) {
	adopt := func(f *pflag.Flag) {
		if _, done := f.Value.(*value); done {
			return
		}
		f.Value = &value{Value: f.Value, flag: f, warn: warn, isName: slices.Contains(names, f.Name)}
		// The help hides these only for pflag's own types.
		if f.DefValue == "[]" || f.DefValue == "0s" {
			f.DefValue = ""
		}
	}
	cmd.Flags().VisitAll(adopt)
	cmd.PersistentFlags().VisitAll(adopt)
	for _, sub := range cmd.Commands() {
		Adopt(sub, warn, names...)
	}
	if check := cmd.Args; !cmd.HasSubCommands() {
		cmd.Args = func(cmd *cobra.Command, args []string) error {
			if trimArguments(cmd.Use, args); check == nil { // The command runs with the same slice.
				return nil
			}
			return check(cmd, args)
		}
	}
}

// Plain rewords the errors of lists with commas, which pflag parses itself.
func Plain(err error) error {
	if cause, ok := errors.AsType[*csv.ParseError](err); ok {
		return errors.New(strings.TrimSuffix(err.Error(), cause.Error()) + "want a list with commas, and quotes only around a whole item")
	}
	return err
}

var (
	flagInUse = lazy.Regexp(`\[flags\]|\[-- |[ (\[]--?[a-z][a-z-]* [A-Z][^ ]*`)
	dataInUse = lazy.Regexp(`FILE|FOLDER|PATH|COMMAND`)
)

// trimArguments trims the arguments before the first one that the usage line calls a file or a
// command.
func trimArguments(use string, args []string) {
	words := strings.Fields(flagInUse().ReplaceAllString(use, " "))[1:]
	for i := range args {
		if i < len(words) && dataInUse().MatchString(words[i]) {
			return
		}
		args[i] = invisible.Trim(args[i])
	}
}

// value wraps the value that a command has declared.
type value struct {
	pflag.Value
	flag   *pflag.Flag
	warn   func(string)
	isName bool
}

// Set gives the declared value a spelling that it understands, and warns about a doubtful text.
func (v *value) Set(text string) error {
	word, _ := pflag.UnquoteUsage(v.flag)
	if v.isName || strings.Contains(v.Type(), "|") || slices.Contains(nameWords, strings.ToLower(word)) {
		text = invisible.Trim(text)
	}
	plain, err := v.respell(text)
	if err != nil {
		return err
	}
	if err := v.Value.Set(plain); err != nil {
		return err
	}
	if own, ok := v.Value.(Doubter); ok {
		own.Doubt(text, v.doubt)
	} else if find := doubts[v.Type()]; find != nil {
		v.doubt(text, find(text))
	}
	for part := range strings.SplitSeq(text, ",") {
		key, amount, _ := strings.Cut(part, "=")
		if find := partDoubts[strings.TrimSuffix(v.flag.Name, "-add")][strings.ToLower(key)]; find != nil {
			v.doubt(part, find(amount))
		}
	}
	return nil
}

func (v *value) doubt(text string, d *typed.Doubt) {
	if d != nil {
		v.warn(d.About("--"+v.flag.Name+" "+warden.Clip(typed.Tidy(text))) + "; " + d.Hint)
	}
}

// respell parses the types that pflag would parse, and returns the value as Go writes it.
func (v *value) respell(text string) (string, error) {
	switch v.Type() {
	case "bool":
		return spelled(typed.Bool(text))
	case "duration":
		return spelled(typed.Duration(text))
	case "int":
		return spelled(typed.Count[int](v.decimal(text)))
	case "uint16":
		return spelled(typed.Count[uint16](v.decimal(text)))
	case "uint32":
		return spelled(typed.Count[uint32](v.decimal(text)))
	case "uint64":
		return spelled(typed.Count[uint64](v.decimal(text)))
	}
	return text, nil
}

func spelled[T any](value T, err error) (string, error) { return fmt.Sprint(value), err }

// decimal converts Go's literals, such as 0x10 and 010, which pflag's numbers have always accepted.
func (v *value) decimal(text string) string {
	text = typed.Tidy(text)
	digits := strings.TrimLeft(text, "+-")
	n, err := strconv.ParseUint(digits, 0, 64)
	if err != nil {
		return text
	}
	plain := text[:len(text)-len(digits)] + strconv.FormatUint(n, 10)
	if meant, err := typed.Count[uint64](digits); err == nil && meant != n {
		v.doubt(text, &typed.Doubt{Effect: "is read as " + plain, Why: "a leading zero makes it an octal number", Hint: "remove the zero"})
	}
	return plain
}
