"""Machines with kernels of their own, on emulated processors. They need no KVM."""
