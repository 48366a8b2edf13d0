# Removes what site.yml created.
- hosts: localhost
  gather_facts: false
  module_defaults:
    group/aws:
      endpoint_url: "{{ lookup('env', 'AWS_ENDPOINT_URL') }}"
      region: us-east-1
  tasks:
    - amazon.aws.kms_key: {alias: ansible-key, state: absent}
    - amazon.aws.iam_role: {name: ansible-job, state: absent, delete_instance_profile: false}
    - amazon.aws.iam_user: {name: ansible-app, state: absent}
    - amazon.aws.iam_group: {name: ansible-writers, state: absent}
    - amazon.aws.iam_managed_policy: {name: ansible-use, state: absent}
