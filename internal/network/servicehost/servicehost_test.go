package servicehost

import (
	"regexp"
	"strings"
	"testing"

	"warden"
	"warden/api"
)

func TestOf(t *testing.T) {
	for name, want := range map[string]string{
		"web": "web", "Shop_API": "api.shop", "shop-api": "shop-api", "my-shop_db_2": "2.db.my-shop",
		"api.shop": "x--5c63b77fad2e37a6c153be3f816d6300", "Shop__api": "x--4b0ccba381b28d7aba8c63c3d9602fb0",
	} {
		if got := Of(name); got != want+".svc.warden.internal" {
			t.Errorf("Of(%q) = %s, want %s in the domain", name, got, want)
		}
	}
}

// TestHostNamesAreValidAndDistinct tries all short names, the longest names, and names that imitate
// the host name of another service.
func TestHostNamesAreValidAndDistinct(t *testing.T) {
	imitation, _, _ := strings.Cut(Of("x.x"), ".")
	names := []string{"", imitation, "xn--a", strings.Repeat("x", warden.NameMax), strings.Repeat("x_", warden.NameMax/2) + "x"}
	for i := 0; i < len(names); i++ {
		if name := names[i]; len(name) < 6 {
			names = append(names, name+"x", name+"1", name+"-", name+"_", name+".")
		}
	}
	valid := regexp.MustCompile(`^([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?\.)+internal$`)
	owners, node := map[string]string{}, warden.NewID()
	for _, name := range names[1:] {
		first := OfTask(&api.Task{ServiceName: name, Slot: 1})
		for _, host := range []string{Of(name), first, OfTask(&api.Task{ServiceName: name, Slot: 1, OnlyNode: node})} {
			if !valid.MatchString(host) || len(host) > warden.HostnameMax || strings.Contains("."+host, ".xn--") || !Reserved(host) {
				t.Errorf("service %q has %s, want a valid and reserved host name", name, host)
			}
			if other, taken := owners[host]; taken {
				t.Errorf("services %q and %q both have %s", name, other, host)
			}
			owners[host] = name
		}
		if slot, host, ok := CutSlot(first); slot != "1" || host != Of(name) || !ok {
			t.Errorf("CutSlot(%s) = %s, %s, %v, want 1 and %s", first, slot, host, ok, Of(name))
		}
		if _, _, ok := CutSlot(Of(name)); ok {
			t.Errorf("CutSlot(%s) takes a host name for a slot name", Of(name))
		}
	}
}

func TestReserved(t *testing.T) {
	for name, want := range map[string]bool{
		"DB.svc.Warden.internal.": true, "svc.warden.internal": true, "db.svc.warden.internal.example.org": true,
		"db.warden.internal": false, "mysvc.warden.internal": false, "db.svc.warden.internals": false,
	} {
		if got := Reserved(name); got != want {
			t.Errorf("Reserved(%q) = %v, want %v", name, got, want)
		}
	}
}
