"""Every feature through its interfaces, in turns with a peer. Prints one table, with the worst ratio first.

    python -m benchmarks.sweep [--only SECTION,...] [--rows REGEX] [--scale 1] [--runs 3]

Most rows have a small and a large input. `--scale` multiplies the large inputs, and `--scale 0` leaves only the small
ones. A figure is the median of the turns, and a row starts no further turn after ten seconds. CPU is the time of this
program, its commands and both sides' servers during one side's action. A row's note names work that only orch does.

Run as root on Linux. The peers are found on the PATH: nomad, rclone, curl, ssh, rsync, and docker with its daemon.
Without its programs, a row or a section is listed as not run. The exit code is 1 if a row has failed.

`rows.py` measures rows and formats the table, and `bench.py` starts a section's clusters. The other modules have the
sections. A section yields its rows one by one, and each row is measured before the section continues.
"""
