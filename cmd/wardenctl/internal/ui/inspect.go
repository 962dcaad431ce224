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
	cmd.Flags().StringVarP(format, "format", "f", "", "format the output with a Go `TEMPLATE`, or as \"json\", which shows the fields")
}

// WriteObjects prints the objects as an indented JSON array, or by the template in format. The
// format "json" prints one object per line, and "pretty" prints the facts, or all fields without
// facts. Errors: CodeUsage.
func WriteObjects(w io.Writer, objects []dockerview.Object, format string, facts ...Fact) error {
	if format == PrettyFormat {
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

// WriteReport prints the fields of a report and the rows of its table as one object, as
// WriteObjects does. The rows stand in the field key.
func WriteReport(w io.Writer, format string, fields dockerview.Object, key string, table Listing) error {
	all := []dockerview.Object{}
	for rows, err := range table.Rows {
		if err != nil {
			return err
		}
		for _, row := range rows {
			var o dockerview.Object
			for _, name := range table.Fields {
				o = append(o, dockerview.Member{name, row[name]})
			}
			all = append(all, o)
		}
	}
	return WriteObjects(w, []dockerview.Object{append(fields, dockerview.Member{key, all})}, format)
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
