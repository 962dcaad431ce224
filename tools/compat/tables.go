package main

import (
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// A table describes one list that wardenctl prints.
type table struct {
	placeholders []string // the names that --format accepts

	// layouts holds the columns that are printed without --format. The first layout is the usual
	// one. Each further layout adds columns that appear only in some situations.
	layouts [][]string
}

// tables holds the tables of one version, by the name of the function that builds each.
type tables map[string]table

// header matches the header line of a table that is printed without the type listing.
var header = regexp.MustCompile(`^ *[A-Z][A-Z ]*(\t[A-Z][A-Z ]*)+\n?$`)

var listingType = regexp.MustCompile(`^(ui\.)?[Ll]isting$`)

// readTables finds the tables in the source of wardenctl. It reads the values that each function
// gives to the fields "fields" and "shown" of a listing, or to ui.Table. A value that it cannot
// evaluate is an error, so that no table escapes the check.
func readTables(src source) (tables, error) {
	found := tables{}
	for _, f := range src.functions("wardenctl") {
		if f.Name.Name == "Table" {
			continue // The callers of ui.Table name the columns.
		}
		r := tableReader{lists: map[string][]string{}}
		for n := range ast.Preorder(f) {
			if !r.read(n) {
				return nil, fmt.Errorf("%s: cannot evaluate these columns; write them as a list of string literals", src.fset.Position(n.Pos()))
			}
		}
		if len(r.placeholders)+len(r.layouts) > 0 {
			name := unexported(f.Name.Name)
			if _, taken := found[name]; taken {
				return nil, fmt.Errorf("%s: another function with a table has this name; rename one", src.fset.Position(f.Pos()))
			}
			found[name] = r.table
		}
	}
	return found, nil
}

// unexported returns name with its first letter in lower case. A table is named after its function,
// and so keeps its name when the function moves to another package of wardenctl and is exported.
func unexported(name string) string { return strings.ToLower(name[:1]) + name[1:] }

// A tableReader collects the table of one function from the function's nodes, in source order.
type tableReader struct {
	table
	lists map[string][]string // local variables that hold lists of strings
}

// read takes in one node. It returns false if the node sets columns that cannot be evaluated.
func (r *tableReader) read(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.BasicLit:
		if header.MatchString(literal(n)) {
			r.layouts = append(r.layouts, strings.Split(strings.TrimSpace(literal(n)), "\t"))
		}
	case *ast.CompositeLit:
		if n.Type != nil && listingType.MatchString(types.ExprString(n.Type)) {
			for _, element := range n.Elts {
				pair, ok := element.(*ast.KeyValueExpr)
				if !ok || !r.set(types.ExprString(pair.Key), pair.Value) {
					return false
				}
			}
		}
	case *ast.CallExpr:
		if types.ExprString(n.Fun) == "ui.Table" {
			columns := &ast.CompositeLit{Elts: n.Args[1:]}
			return r.set("fields", columns) && r.set("shown", columns)
		}
	case *ast.AssignStmt:
		for i, value := range n.Rhs {
			switch target := n.Lhs[i].(type) {
			case *ast.Ident:
				r.lists[target.Name] = r.evaluate(value)
			case *ast.SelectorExpr:
				// The placeholders may be computed: --quiet narrows them to one at run time.
				if !r.set(target.Sel.Name, value) && unexported(target.Sel.Name) == "shown" {
					return false
				}
			}
		}
	}
	return true
}

// set records a value for a field of a listing. It returns false if it cannot evaluate the value.
func (r *tableReader) set(field string, value ast.Expr) bool {
	list := r.evaluate(value)
	switch unexported(field) {
	case "fields":
		r.placeholders = append(r.placeholders, list...)
	case "shown":
		r.layouts = append(r.layouts, list)
	default:
		return true
	}
	return list != nil
}

// evaluate returns the strings of a list expression, or nil if the expression has an unknown form.
func (r *tableReader) evaluate(e ast.Expr) []string {
	switch e := e.(type) {
	case *ast.CompositeLit:
		return literals(e.Elts)
	case *ast.Ident:
		return r.lists[e.Name]
	case *ast.SelectorExpr:
		if unexported(e.Sel.Name) == "fields" {
			return r.placeholders
		}
		if unexported(e.Sel.Name) == "shown" && len(r.layouts) > 0 {
			return r.layouts[0]
		}
	case *ast.CallExpr:
		switch types.ExprString(e.Fun) {
		case "append":
			list := r.evaluate(e.Args[0])
			return insert(list, len(list), e.Args[1:])
		case "slices.Insert":
			// The index is a number, or has the form len(list) - number.
			list, index := r.evaluate(e.Args[0]), types.ExprString(e.Args[1])
			back, fromEnd := strings.CutPrefix(index, "len("+types.ExprString(e.Args[0])+") - ")
			if at, err := strconv.Atoi(back); err == nil && fromEnd {
				return insert(list, len(list)-at, e.Args[2:])
			} else if err == nil {
				return insert(list, at, e.Args[2:])
			}
		}
	}
	return nil
}

// insert returns a copy of list with the values at an index, or nil if a part is unknown.
func insert(list []string, at int, values []ast.Expr) []string {
	added := literals(values)
	if list == nil || added == nil || at < 0 || at > len(list) {
		return nil
	}
	return slices.Concat(list[:at], added, list[at:])
}

// literals returns the values of string literals, or nil if any expression is something else.
func literals(all []ast.Expr) (values []string) {
	for _, e := range all {
		if literal(e) == "" {
			return nil
		}
		values = append(values, literal(e))
	}
	return values
}

// breaks compares each table with today's table of the same name. If the function has been renamed,
// a table with a new name may take its place. A removed table is named by its first column.
func (t tables) breaks(today tables) (found []difference) {
	for _, name := range slices.Sorted(maps.Keys(t)) {
		if successor, ok := today[name]; ok {
			for _, d := range t[name].breaks(successor) {
				found = append(found, difference{d.name, "table " + name + ": " + d.text})
			}
			continue
		}
		renamed := false
		for newName, successor := range today {
			_, taken := t[newName]
			renamed = renamed || (!taken && len(t[name].breaks(successor)) == 0)
		}
		if !renamed {
			columns := append(slices.Concat(t[name].layouts...), t[name].placeholders...)
			found = append(found, difference{columns[0], "table " + name + ": removed"})
		}
	}
	return found
}

// breaks reports lost placeholders and moved columns. Scripts count columns from the left, so a new
// column must follow the released ones, even if it appears only in some situations.
func (t table) breaks(today table) (found []difference) {
	for _, name := range t.placeholders {
		if !slices.Contains(today.placeholders, name) {
			found = append(found, difference{name, "placeholder " + name + " removed"})
		}
	}
	if len(t.layouts) == 0 {
		return found
	}
	for i, old := range t.layouts {
		candidates := today.layouts
		if i == 0 {
			// the usual layout must stay the usual one
			candidates = candidates[:min(1, len(candidates))]
		}
		if !slices.ContainsFunc(candidates, func(layout []string) bool { return hasPrefix(layout, old) }) {
			found = append(found, difference{firstMisfit(old, candidates), fmt.Sprintf("the columns %v do not come first", old)})
		}
	}
	for i, layout := range today.layouts {
		if i > 0 && !slices.ContainsFunc(t.layouts, func(old []string) bool { return hasPrefix(layout, old) }) {
			found = append(found, difference{firstMisfit(layout, t.layouts), fmt.Sprintf("the columns %v begin with no released layout", layout)})
		}
	}
	return found
}

// firstMisfit returns the first column at which layout differs from all others, or else its last
// column.
func firstMisfit(layout []string, others [][]string) string {
	for i, column := range layout {
		if !slices.ContainsFunc(others, func(other []string) bool { return hasPrefix(other, layout[:i+1]) }) {
			return column
		}
	}
	return layout[len(layout)-1]
}

func hasPrefix(list, prefix []string) bool {
	return len(list) >= len(prefix) && slices.Equal(list[:len(prefix)], prefix)
}
