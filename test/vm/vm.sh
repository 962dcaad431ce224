#!/usr/bin/env bash
# Usage: vm.sh KERNEL COMMAND [ARGUMENT...]
#
# Runs a command as root under the kernel that kernel.sh put into the folder KERNEL. The guest is
# emulated by qemu, with one processor and no network device. It sees the files of this machine, and
# its changes to them are lost. TMPDIR is an empty ext4 disk. WARDEN_VM_CPU chooses another of
# qemu's processor models, and WARDEN_VM_APPEND adds arguments for the kernel. If WARDEN_VM_TPM
# is not empty, the guest has a new TPM 2, which swtpm emulates.
#
# The exit status is the command's, or 125 if the guest ended before the command did.
set -euo pipefail
kernel=$(readlink -f "$1")
shift
PATH=$PATH:/usr/sbin:/sbin
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$work"' EXIT

truncate -s 16G "$work/disk"
mkfs.ext4 -q -O ^has_journal "$work/disk"
mkdir "$work/job"
cat >"$work/job/run" <<RUN
#!/bin/bash
export PATH=${PATH@Q} HOME=${HOME@Q} TMPDIR=/scratch
echo $(cat /proc/self/timerslack_ns) >/proc/self/timerslack_ns # the slack of the caller; see tools/testreport/slack.go
modprobe -a tun loop # udev makes their device files on a real host
cd ${PWD@Q}
{ ${@@Q} </dev/null; echo \$? >/job/status; sleep 1; echo o >/proc/sysrq-trigger; } 2>&1 | cat >\$(echo /dev/vport*)
sleep 10
RUN
chmod +x "$work/job/run"

tpm=()
if [ -n "${WARDEN_VM_TPM:-}" ]; then
  swtpm socket --tpm2 --tpmstate "dir=$work" --ctrl "type=unixio,path=$work/tpm" &
  until [ -S "$work/tpm" ]; do kill -0 $!; sleep 0.1; done
  tpm=(-chardev "socket,id=swtpm,path=$work/tpm" -tpmdev emulator,id=tpm,chardev=swtpm -device tpm-crb,tpmdev=tpm)
fi

# While the guest works, its clock counts instructions instead of real time: one each nanosecond.
# Its daemons therefore see a slow processor, and no timeout depends on how busy this machine is.
clock=(-icount shift=0)
faster='mitigations=off cryptomgr.notests tsc=reliable no_timer_check init_on_alloc=0'
share=security_model=none,multidevs=remap
mkfifo "$work/output"
qemu-system-x86_64 -nodefaults -no-reboot -display none -nic none -accel tcg -cpu "${WARDEN_VM_CPU:-Westmere}" -m 2048 "${clock[@]}" \
  -kernel "$kernel/vmlinuz" -initrd "$kernel/initrd" -append "console=ttyS0 quiet panic=-1 $faster ${WARDEN_VM_APPEND:-}" \
  -serial "file:$work/console" -drive "file=$work/disk,format=raw,if=virtio,cache=unsafe" "${tpm[@]}" \
  -virtfs "local,path=/,mount_tag=outer,readonly=on,$share" \
  -virtfs "local,path=$kernel/layer,mount_tag=layer,readonly=on,$share" \
  -virtfs "local,path=$work/job,mount_tag=job,$share" \
  -device virtio-serial -chardev file,id=output,path=/dev/stdout -device virtserialport,chardev=output \
  </dev/null >"$work/output" &
qemu=$!
cat "$work/output" &
wait $qemu $! || true
[ ! -s "$work/job/status" ] || exit "$(cat "$work/job/status")"
tail -n 30 "$work/console" >&2
echo 'vm.sh: the guest ended before the command did' >&2
exit 125
