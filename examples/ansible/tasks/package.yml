---
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ concord_package }}"
    dest: /var/cache/concord-kms.deb
    mode: "0644"

- name: Install the copied package
  ansible.builtin.apt:
    deb: /var/cache/concord-kms.deb
  when: not ansible_check_mode
