# An item of the array, which takes five seconds until the directory $1 has the file `finish`.
[ -e "$1/finish" ] || sleep 5
mkdir -p squares
echo $((ORCH_ARRAY_INDEX * ORCH_ARRAY_INDEX)) > "squares/$ORCH_ARRAY_INDEX"
