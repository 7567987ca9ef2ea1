# shellcheck shell=bash
# The settings of qemu for the tests in a virtual machine, which need no KVM. Scripts source this.
# shellcheck disable=SC2034 # They use the variables.

# The machine's clock counts instructions, so a busy host causes no timeout, and waiting is free.
emulation=(-accel tcg -icount "shift=0,sleep=off")
# Options of the kernel. With fixed addresses, qemu translates the code of a program only once.
fast_kernel=(mitigations=off norandmaps init_on_alloc=0 cryptomgr.notests)
