# Installs the files of files.txt for packages of other distributions: install.sh DIR PROGRAMS.
dir=$1
programs=$2
cd "$(dirname "$0")"
grep '^x2go' files.txt | while read -r package mode owner group source folder; do
	name=${source##*/}
	case $folder in
	# Debian's packages copy these to /etc themselves. Existing ones can be an administrator's.
	/usr/share/x2gobroker-daemon/etc/*)
		folder=${folder#/usr/share/x2gobroker-daemon}
		[ ! -e "$dir$folder/$name" ] || continue
		;;
	esac
	case $source in
	programs/*) install -D --mode="$mode" --target-directory="$dir$folder" "$programs/$name" ;;
	# Without quotation marks, because some names are patterns.
	*) install -D --mode="$mode" --target-directory="$dir$folder" $source ;;
	esac
	[ "$owner:$group" = root:root ] ||
		echo "The package must give $folder/$name the owner $owner:$group and then the mode $mode."
done
ln -sf ../sbin/x2gobroker-daemon "$dir/usr/bin/x2gobroker"
sh -e manual.sh "$dir"
install -D --mode=0644 --target-directory="$dir/usr/share/licenses/x2gobroker" "${SOURCES:-..}/LICENSE" "$programs/third-party-licences.txt"
if [ -d "$programs/novnc" ]; then
	mkdir -p "$dir/usr/share/x2gobroker-daemon"
	cp --recursive "$programs/novnc" "$dir/usr/share/x2gobroker-daemon"
fi
