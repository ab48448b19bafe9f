## cron
write_reader
small reader.py device < /dev/null
#> device []
small reader.py closed <&-
#> closed []
true | small reader.py pipe
#> pipe []

## loop_file
write_reader
printf '%s\n' a b > items
while read -r item; do small reader.py "$item"; done < items 2> hints
#> a ['b']
#> b []
grep -q /dev/null hints

## loop_pipe
write_reader
printf '%s\n' a b | while read -r item; do small reader.py "$item"; done 2> hints
#> a ['b']
#> b []
grep -q /dev/null hints

## loop_live_pipe
# As locally, a program that reads takes the later items.
produce() {
  printf '%s\n' a b
  until grep -qs b received; do sleep 0.1; done
  echo c
}
produce | while read -r item; do small -- sh -c 'while read -r line; do echo "$0 $line"; done' "$item"; done > received 2> hints
cat received
#> a b
#> a c
grep -q /dev/null hints

## watcher
# The queue stays open, so the program needs the redirection that the hint names.
write_reader
produce() {
  printf '%s\n' a b
  until grep -qs b received; do sleep 0.1; done
}
produce | while read -r item; do small reader.py "$item" < /dev/null; done > received
cat received
#> a []
#> b []

## script_on_stdin
mkdir project
cat > deploy.sh <<'END'
cd project; orch run -detach -- sh -c 'grep -rls "private[-]word" /local /alloc | wc -l'
PASSWORD=private-word
END
job=$(bash < deploy.sh)
finish "$job"
orch job logs "$job" | awk '{ print $NF }'
#> 0

## idle_pipe_and_socket
python - <<END
import os, socket, subprocess
for reading, writing in (os.pipe(), socket.socketpair()):
    subprocess.run(["orch", "run", "--", "echo", "unread"], stdin=reading, check=True)
END
#> unread
#> unread

## rest_of_a_file
echo 'import sys; n = len(sys.stdin.readlines()); sys.stdin.seek(0); print(n, sum(map(int, sys.stdin)))' > sum.py
printf '%s\n' n 1 2 3 > ../rows
{ read -r _; small sum.py; } < ../rows 2> ../hints
#> 3 6
grep -q 'Sent the rest' ../hints
job=$({ read -r _; small -detach sum.py; } < ../rows)
finish "$job"
orch job logs "$job" | awk '{ print $NF }'
#> 6

## dropped_input
write_reader
job=$({ sleep 3; echo late; } | orch run -detach reader.py slow || true)
status finish "$job"
#> 1
orch job logs -stderr "$job" | grep -c 'with -stdin'
#> 1
job=$(yes | small -detach -- true || true)
status finish "$job"
#> 0

## idle_pipe_detached
write_reader
python - <<END
import os, subprocess, orch
job = subprocess.check_output("orch run -detach reader.py idle".split(), stdin=os.pipe()[0], text=True)
print(*orch.job(job.strip()).logs(follow=True, stderr=True))
END
#> cannot read the run's standard input: the input was not sent to the run; submit the run with -stdin, or with </dev/null
