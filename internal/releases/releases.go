// Package releases names the releases of Warden by their numbers. Each release raises
// warden.ApplyVersion, which every daemon reports. The apply version therefore identifies a
// daemon's release.
package releases

// Number is the release that this source is, or will become. dist/version.sh reads this line
// for the version of the packages.
const Number = "0.7"

// all lists each release with the newest apply version that it knows.
var all = []struct {
	number       string
	applyVersion uint32
}{{"0.1", 1}, {"0.2", 4}, {"0.3", 12}, {"0.4", 13}, {"0.5", 14}, {"0.6", 15}, {Number, 16}}

// Of returns the first release that knows an apply version. Daemons of 0.1 report the version 0.
func Of(applyVersion uint32) string {
	for _, r := range all {
		if applyVersion <= r.applyVersion {
			return r.number
		}
	}
	return "newer than " + Number
}
