# `cargo xtask dist` stages the files in SOURCES/root, and defines chronik_version and chronik_date.
# The scriptlets use no systemd macros, because one package serves all distributions and can be built on any.

# The files are packaged as they are.
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none
# The same commit gives the same bytes.
%global _buildhost chronik.invalid
%global source_date_epoch_from_changelog 0
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1
%global optflags -O2
# SHA-256, because systems in FIPS mode reject MD5.
%global _binary_filedigest_algorithm 8

Name: chronik
Version: %{chronik_version}
Release: 1
Summary: Kafka-compatible streaming broker
License: Apache-2.0
Group: System Environment/Daemons
Packager: The Chronik developers <developers@chronik.invalid>
Requires(pre): /usr/sbin/groupadd, /usr/sbin/useradd
Provides: user(chronik), group(chronik)

%description
Chronik serves Kafka clients, a schema registry, search and a web console
from one binary and one port, as a single node or a replicated cluster.

This package contains the broker, its command line and a systemd service.

%install
cp -a "%{_sourcedir}/root/." "%{buildroot}"
mkdir -p "%{buildroot}/var/lib/chronik"
# A pattern in the file list would fail if the build's path has a space.
(cd "%{buildroot}" && find usr/share/man -type f) | sed 's,^,/,' >manual.files

%pre
getent group chronik >/dev/null || /usr/sbin/groupadd --system chronik
getent passwd chronik >/dev/null || /usr/sbin/useradd --system --gid chronik --no-create-home \
  --home-dir /var/lib/chronik --shell /sbin/nologin --comment "Chronik broker" chronik

%post
# The distribution's preset decides whether the service is enabled. It is never started.
if [ "$1" -eq 1 ] && command -v systemctl >/dev/null; then
  systemctl --no-reload preset chronik.service >/dev/null || :
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
fi

%preun
if [ "$1" -eq 0 ] && command -v systemctl >/dev/null; then
  if [ -d /run/systemd/system ]; then
    systemctl stop chronik.service || :
  fi
  systemctl --no-reload disable chronik.service >/dev/null || :
fi

%postun
# The data and the user that owns it stay.
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || :
  if [ "$1" -ge 1 ]; then
    systemctl try-restart chronik.service || :
  fi
fi

%files -f manual.files
%defattr(-,root,root,755)
/usr/bin/chronik
/usr/lib/systemd/system/chronik.service
/usr/lib/sysusers.d/chronik.conf
/usr/share/bash-completion/completions/chronik
/usr/share/fish/vendor_completions.d/chronik.fish
/usr/share/zsh/site-functions/_chronik
%dir /usr/share/doc/chronik
%license /usr/share/doc/chronik/LICENSE
%license /usr/share/doc/chronik/THIRD-PARTY-NOTICES.txt
%doc /usr/share/doc/chronik/CHANGELOG.md
%doc /usr/share/doc/chronik/deploy
%doc /usr/share/doc/chronik/docs
%doc /usr/share/doc/chronik/sbom.cdx.json
%dir %attr(750,root,chronik) /etc/chronik
%config(noreplace) /etc/chronik/chronik.toml
%dir %attr(750,chronik,chronik) /var/lib/chronik

%changelog
* %{chronik_date} The Chronik developers <developers@chronik.invalid> - %{chronik_version}-1
- See CHANGELOG.md for the changes in this release.
