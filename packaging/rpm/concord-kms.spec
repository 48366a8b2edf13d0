# packaging/rpm/build defines the macros staged, packaging, package_version and glibc.

# The files are final, so rpmbuild must not strip, split or rewrite them.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

# Every supported system reads gzip, and a system in FIPS mode refuses MD5 digests.
%global _binary_payload w6.gzdio
%global _binary_filedigest_algorithm 8

%global _buildhost localhost
%global source_date_epoch_from_changelog 0
%global use_source_date_epoch_as_buildtime 1
%global clamp_mtime_to_source_date_epoch 1

Name: concord-kms
Version: %{package_version}
Release: 1
Summary: Distributed, multi-region key management service
License: Apache-2.0
AutoReqProv: no
Requires: glibc >= %{glibc}
Requires: libgcc_s.so.1()(64bit)
Requires(post): /usr/sbin/useradd /usr/bin/getent coreutils grep
Recommends: ca-certificates

%description
A key management service for people who need what AWS KMS does, on machines
of their own: kmsd is one node of it, kmsctl its command line.

%install
mkdir -p "%{buildroot}"
cp -a "%{staged}/." "%{buildroot}"

# The package does not own /etc/concord or /var/lib/concord, so erasing it cannot delete keys.
%files
/usr/bin/*
/usr/lib/systemd/system/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
%doc /usr/share/man/man1/*
%doc /usr/share/doc/concord-kms

%post
# The scripts are those of the Debian package, with the arguments that dpkg would pass.
set -- configure
%include %{packaging}/debian/postinst

%preun
# The argument is the number of installed versions that remain, so it is zero unless this is an upgrade.
if [ "$1" = 0 ]; then set -- remove; else set -- upgrade; fi
%include %{packaging}/debian/prerm

%postun
if [ "$1" = 0 ]; then set -- purge; else set -- upgrade; fi
%include %{packaging}/debian/postrm
