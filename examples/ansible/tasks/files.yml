---
- name: List the installed files
  ansible.builtin.find:
    paths: [/etc/concord]
    hidden: true
    recurse: true
    depth: 2
    get_checksum: true
  register: concord_found

- name: Install the files that differ
  vars:
    folder: "{{ inventory_dir }}/{{ concord_folder }}"
    config: "{{ lookup('file', folder ~ '/kmsd.toml', rstrip=false) }}"
    installed: "{{ concord_found.files | items2dict(key_name='path', value_name='checksum') }}"
    is_new: "{{ '/etc/concord/kmsd.toml' not in installed }}"
    stamp: "{{ lookup('file', folder ~ '/stamp.toml') }}"
    record: "{{ lookup('file', inventory_dir ~ '/generated.toml') }}"
  block:
    - name: List the files of the node's folder
      vars:
        present_keys: "{{ installed | map('basename') | select('in', concord_root_key_files) | list }}"
        # Unlike the keyword `become`, this also overrides the variables of the inventory.
        ansible_become: false
      ansible.builtin.find:
        paths: ["{{ folder }}", "{{ folder }}/tls"]
        # A node replaces or deletes its root key files when its seals change, so only a new node gets missing ones.
        excludes: "{{ ['kmsd.toml*'] + (present_keys if is_new else concord_root_key_files) }}"
        get_checksum: true
      delegate_to: localhost
      register: concord_wanted

    # Both this playbook and `cp -R` leave the hidden copy. Dropping an edit could drop a seal or the approvals.
    - name: Check that nobody has edited kmsd.toml on the machine
      ansible.builtin.assert:
        that: >-
          installed['/etc/concord/kmsd.toml'] in [
            installed.get('/etc/concord/.kmsd.toml.generated'),
            config | hash('sha1')]
        fail_msg: >-
          /etc/concord/kmsd.toml may have been edited. Compare it with {{ folder }}/kmsd.toml, move its settings to the
          topology, run `kmsctl setup`, and run the playbook with -e concord_replace_edits=true.
        quiet: true
      when: not is_new and not concord_replace_edits | default(false) | bool

    - name: Read which node is installed
      ansible.builtin.command:
        argv: [grep, -E, -m, "4", "^(cluster|region|node_id|data_dir) *=", /etc/concord/kmsd.toml]
      register: concord_identity
      changed_when: false
      check_mode: false
      when: not is_new

    # Overwriting the private keys of another node would take that node out of its region.
    # With another data_dir, the node would be empty at its next start.
    - name: Check that the machine has no other node's files
      ansible.builtin.assert:
        that: concord_identity.stdout_lines is subset(config.splitlines())
        fail_msg: >-
          /etc/concord belongs to another node or data folder: {{ concord_identity.stdout_lines | join(', ') }}.
          To change data_dir, stop the node, move its data, and copy its new kmsd.toml by hand.
        quiet: true
      when: not is_new

    - name: Read which revision and version are installed
      ansible.builtin.command:
        argv: [sed, -n, -E, "/^(revision|version) = /p", /etc/concord/stamp.toml]
      register: concord_stamp
      changed_when: false
      check_mode: false
      when: "'/etc/concord/stamp.toml' in installed"

    # Older files could have a replaced key or secret, or lack the only seal that opens, or the approvals.
    - name: Check that the output folder is current
      vars:
        found: "{{ concord_stamp.stdout | default('') }}"
        revision: (?<=revision = )[0-9]+
      ansible.builtin.assert:
        that:
          - found | regex_search(revision) | default(0, true) | int <= stamp | regex_search(revision) | int
          - found | regex_search('(?<=version = .)[0-9a-f]+') | default('', true) in record
        fail_msg: >-
          The machine has files from a later run of `kmsctl setup` than {{ folder }}, or from another copy of it.
          See docs/operations/changes.md#outdated-copies.
        quiet: true

    # Without a new version, an older copy of the output folder could later undo the replacement.
    - name: Check that setup has recorded each changed file
      vars:
        key: "{{ stamp | regex_search('(?<=key = .)[0-9a-f]+') }}"
        file: "{{ item | relpath(folder) }}"
        checksums: >-
          {{ concord_wanted.files | items2dict(key_name='path', value_name='checksum')
             | combine({folder ~ '/kmsd.toml': config | hash('sha1')}) }}
      ansible.builtin.assert:
        that: (key ~ file ~ checksums[item]) | hash('sha1') in record
        fail_msg: "{{ item }} has changed since `kmsctl setup` last ran. Run that command again."
        quiet: true
      loop: "{{ checksums | list }}"
      when:
        - file != 'stamp.toml'
        - installed.get('/etc/concord/' ~ file, checksums[item]) != checksums[item]

    - name: Create the configuration folders
      ansible.builtin.file:
        path: "{{ item }}"
        state: directory
        owner: kmsd
        group: kmsd
        mode: "0750"
      loop: [/etc/concord, /etc/concord/tls]
      when: is_new

    - name: Install the certificates and secrets
      vars:
        destination: /etc/concord/{{ item.path | relpath(folder) }}
      ansible.builtin.copy:
        src: "{{ item.path }}"
        dest: "{{ destination }}"
        owner: kmsd
        group: kmsd
        mode: "0600"
      loop: "{{ concord_wanted.files | sort(attribute='path') }}"
      loop_control:
        label: "{{ destination }}"
      when: installed.get(destination) != item.checksum
      diff: false

    - name: Install kmsd.toml and its hidden copy
      ansible.builtin.copy:
        src: "{{ folder }}/kmsd.toml"
        dest: /etc/concord/{{ item }}
        owner: kmsd
        group: kmsd
        mode: "0640"
        backup: "{{ item == 'kmsd.toml' }}"
        validate: kmsd check-config --config %s
      loop: [kmsd.toml, .kmsd.toml.generated]
      when: installed.get('/etc/concord/' ~ item) != config | hash('sha1')

- name: Check the files with the installed version
  ansible.builtin.command: runuser -u kmsd -- kmsd check-config --files --config /etc/concord/kmsd.toml
  changed_when: false
