#!/bin/busybox sh
# The first process of the guest. It mounts the files of the outer machine and the kernel's modules
# as the root, with a layer in memory for all changes, and starts the script that vm.sh wrote.
set -e
/bin/busybox --install -s /bin
for module in $(cat /modules); do insmod "/$module"; done
mkdir -p /outer /layer /changes /new
mount -t tmpfs -o mode=755 changes /changes
mkdir /changes/upper /changes/work
share=trans=virtio,version=9p2000.L,msize=512000
mount -t 9p -o $share,ro,cache=loose outer /outer
mount -t 9p -o $share,ro,cache=loose layer /layer
mount -t overlay -o lowerdir=/layer:/outer,upperdir=/changes/upper,workdir=/changes/work root /new

cd /new
mkdir -p job scratch
mount -t 9p -o $share job job
mount -t devtmpfs dev dev
mkdir -p dev/shm dev/pts
mount -t tmpfs shm dev/shm
mount -t devpts pts dev/pts
ln -s /proc/self/fd dev/fd
mount -t proc proc proc
mount -t sysfs sys sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs -o mode=755 run run
mount -t ext4 dev/vda scratch
chmod 1777 scratch
rm -f .dockerenv etc/resolv.conf
echo nameserver 127.0.0.1 >etc/resolv.conf
hostname vm
ip link set lo up
exec switch_root /new /job/run
