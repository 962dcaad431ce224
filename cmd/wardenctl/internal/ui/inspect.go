package ui

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"warden"
	"warden/dockerview"
)

func FormatFlag(cmd *cobra.Command, format *string) {
	cmd.Flags().StringVarP(format, "format", "f", "", "format the output with a Go `TEMPLATE`, such as \"{{.ID}}\", or as \"json\"")
}

// WriteObjects prints the objects as an indented JSON array, or by the template in format. The
// format "json" prints one object per line, and "pretty" prints the facts if there are any. Errors:
// CodeUsage.
func WriteObjects(w io.Writer, objects []dockerview.Object, format string, facts ...Fact) error {
	if format == PrettyFormat && len(facts) > 0 {
		return writeFacts(w, objects, facts)
	}
	if format == "" {
		if objects == nil {
			objects = []dockerview.Object{}
		}
		return WriteObject(w, objects)
	}
	if format == "json" {
		for _, o := range objects {
			text, err := dockerview.JSON(o)
			if err != nil {
				return warden.Errorf(warden.CodeInternal, "writing JSON", "%w", err)
			}
			fmt.Fprintln(w, text)
		}
		return nil
	}
	tmpl, err := parseTemplate(unescape(format))
	if err != nil {
		return err
	}
	for _, o := range objects {
		var out bytes.Buffer
		if err := tmpl.Execute(&out, o.Plain()); err != nil {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "executing --format", "%s", templateReason(err)),
				"run the command without --format to see all fields")
		}
		if _, err := fmt.Fprintln(w, CleanLines(out.String())); err != nil {
			return WriteFailed(err)
		}
	}
	return nil
}

// WriteObject prints one object, or a list of them, as indented JSON.
func WriteObject[T dockerview.Object | []dockerview.Object](w io.Writer, o T) error {
	text, err := dockerview.JSON(o)
	if err != nil {
		return warden.Errorf(warden.CodeInternal, "writing JSON", "%w", err)
	}
	var b bytes.Buffer
	if err := json.Indent(&b, []byte(text), "", "    "); err != nil {
		return warden.Errorf(warden.CodeInternal, "writing JSON", "%w", err)
	}
	b.WriteByte('\n')
	_, err = w.Write(b.Bytes())
	return WriteFailed(err)
}
