# Writes PACKAGE.files for each package of files.txt, with the paths of Enterprise Linux, for the section %files.

grep '^x2go' files.txt | while read -r package mode owner group source folder; do
    # Without quotation marks, because some names are patterns.
    for file in $source; do
        path=$folder/${file##*/} kind=
        case $path in
        # connect-agent links these.
        /usr/lib/x2go/extensions/*) continue ;;
        /usr/lib/pam.d/*) path=/etc${path#/usr/lib} ;;
        /usr/share/x2gobroker-daemon/etc/*) path=${path#/usr/share/x2gobroker-daemon} ;;
        /usr/share/man/*) path=$path.gz ;;
        esac
        case $path in
        /etc/*) kind='%config(noreplace)' ;;
        /usr/share/doc/* | /usr/share/man/*) kind=%doc ;;
        esac
        # It can hold the first AUTHID of clients.
        [ "$path" != /etc/x2go/x2gobroker.conf ] || { mode=0640 group=x2gobroker; }
        echo "$kind %attr($mode, $owner, $group) $path" >>"$package.files"
    done
done
[ ! -d programs/novnc ] || echo /usr/share/x2gobroker-daemon >>x2gobroker-daemon.files
