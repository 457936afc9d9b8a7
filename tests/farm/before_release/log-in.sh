# Logs a user in as X2Go Client does with autologin: log-in.sh USER
# Prints the server, and at the end "works" or "fails". The session ends after a minute, since no client shows it.

user=$1
answer=$(curl -sS -m 30 -d "task=selectsession&sid=farm&user=$user&password=pw-${user%@*}" http://broker1:8080/plain/)
server=$(printf '%s\n' "$answer" | sed -n 's/^SERVER:\([^:]*\).*/\1/p')
umask 077
# Unlike libssh, ssh does not read an OpenSSH key between the marker lines of an RSA key.
case $answer in *'BEGIN OPENSSH'*) format=OPENSSH ;; *) format=RSA ;; esac
printf '%s\n' "$answer" | sed -n "/BEGIN $format/,/END $format/p" >"key-$user"
on_server() {
    timeout -s KILL 25 ssh -i "key-$user" -l "$user" -o BatchMode=yes -o ConnectTimeout=8 -o LogLevel=ERROR \
        -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null "$server" "$@" </dev/null
}
# The picture goes through a tunnel. The fourth line of x2gostartagent is the ID of the session.
if ! grep -q PRIVATE "key-$user"; then
    result='gives no key, and fails'
elif ! on_server -W localhost:22 | grep -q ^SSH-; then
    result='gives no tunnel, and fails'
elif ! on_server x2gostartagent 800x600 lan 16m-jpeg-9 unix-kde-depth_24 us pc105/us 0 D TERMINAL | sed -n 4p | grep -q _stD; then
    result='starts no session, and fails'
else
    result=works
fi
echo "${server%%.*} $result"
