package volumetar

import (
	"archive/tar"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"strings"
)

// aclRecords maps the records in which bsdtar and GNU tar --acls write ACLs as text to the records
// of the same ACLs as attributes.
var aclRecords = map[string]string{"SCHILY.acl.access": xattrPrefix + accessACL, "SCHILY.acl.default": xattrPrefix + defaultACL}

// aclTags has Linux's tags for entries without a name. A named user or group has twice the tag.
var aclTags = map[string]uint16{"user": 0x01, "group": 0x04, "mask": 0x10, "other": 0x20}

// aclEntry is Linux's struct posix_acl_xattr_entry.
type aclEntry struct {
	Tag, Rights uint16
	ID          uint32
}

// convertACLs adds an attribute for each ACL that the header has only as text.
func (s *Survey) convertACLs(h *tar.Header) {
	if h.PAXRecords["SCHILY.acl.ace"] != "" { // Linux has no ACLs in the style of NFSv4 and macOS.
		s.Findings.LostAcls++
	}
	for record, attribute := range aclRecords {
		if text := h.PAXRecords[record]; text != "" && h.PAXRecords[attribute] == "" {
			value, complete := parseACL(text, h)
			if value != nil {
				h.PAXRecords[attribute] = string(value)
			}
			if !complete {
				s.Findings.LostAcls++
			}
		}
	}
}

// parseACL returns the attribute for entries such as "user:www:r-x:33", or nil for a malformed
// text. It leaves out a name whose number the header lacks, because the node's names are not those
// of the archive's host.
func parseACL(text string, h *tar.Header) (value []byte, complete bool) {
	owners := map[string]int{"user:" + h.Uname: h.Uid, "group:" + h.Gname: h.Gid}
	var entries []aclEntry
	complete = true
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == ',' || r == '\n' }) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Split(strings.TrimSpace(line), ":")
		e := aclEntry{Tag: aclTags[fields[0]], ID: math.MaxUint32}
		if len(fields) < 3 || e.Tag == 0 {
			return nil, false
		}
		for bit, letter := range "xwr" {
			if strings.ContainsRune(fields[2], letter) {
				e.Rights |= 1 << bit
			}
		}
		if who := fields[1]; who != "" {
			if len(fields) > 3 {
				who = fields[3]
			} else if id, known := owners[fields[0]+":"+who]; known {
				who = strconv.Itoa(id)
			}
			id, err := strconv.ParseUint(who, 10, 32)
			if err != nil {
				complete = false
				continue
			}
			e.Tag, e.ID = 2*e.Tag, uint32(id)
		}
		entries = append(entries, e)
	}
	slices.SortFunc(entries, func(a, b aclEntry) int { return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.ID, b.ID)) })
	const version = 2
	// Append cannot fail, because the entries have a fixed size.
	value, _ = binary.Append([]byte{version, 0, 0, 0}, binary.LittleEndian, entries)
	return value, complete
}
