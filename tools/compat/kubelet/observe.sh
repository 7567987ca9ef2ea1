#!/bin/sh
# observe MESSAGE_PATH [ARGUMENT...]: prints what a container sees, in sections that facts.py reads.
# Debian's BusyBox runs its own commands without PATH, so no variable or mount can hide them.
exec 2>/dev/null
echo message >"$1"

echo "== variables"
base64 /proc/$$/environ
echo "== mounts"
cat /proc/$$/mountinfo
echo "== files"
find / \( -path /proc -o -path /sys \) -prune -o -exec stat -c '%n|%A %u:%g %t:%T %N' {} +
echo "== contents"
find / \( -path /proc -o -path /sys -o -name observe \) -prune -o -type f -size -8k \
  -exec grep -H '' {} +

echo "== process"
grep -E '^(Umask|[UG]id|Groups|SigBlk|Cap...|NoNewPrivs|Seccomp):' /proc/$$/status
# Only the signals 1 to 28 count. Under `make`, containerd inherits that the C library's signal 32
# is ignored, and passes that on to its containers.
sed -nE 's/^(SigIgn:.).{9}/\1/p' /proc/$$/status
sed 's/  /:/' /proc/$$/limits
printf 'arguments:[%s]\n' "$@"
echo "directory:$PWD"
echo "first process:$(($$ == 1))"
stat -L -c 'stream:%F %u' /proc/$$/fd/0 /proc/$$/fd/1
for device in /dev/card/*; do
  if [ -c "$device" ] && true <"$device"; then echo "readable:$device"; fi
done
cd /proc || exit
grep -H '' self/oom_score_adj sys/kernel/hostname sys/kernel/shm_rmid_forced \
  sys/net/ipv4/ip_unprivileged_port_start sys/net/ipv4/ping_group_range
cd /sys/fs/cgroup || exit
grep -H '' cpu/cpu.shares cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us memory/memory.limit_in_bytes \
  memory/memory.memsw.limit_in_bytes pids/pids.max cpu.weight cpu.max memory.max pids.max
echo "== end"
