# shellcheck shell=sh
# An X2Go server without a desktop, and all parts of Slurm.

minimal trixie "$(grep -vE 'desktop-base|featherpad|mate|pyatspi|xfce' ./desktops.txt) munge slurm-client slurmctld slurmd yad"
