# Creates an application, a job and their key. A second run must change nothing.
- hosts: localhost
  gather_facts: false
  module_defaults:
    group/aws:
      endpoint_url: "{{ lookup('env', 'AWS_ENDPOINT_URL') }}"
      region: us-east-1
  tasks:
    - amazon.aws.iam_managed_policy:
        name: ansible-use
        policy: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: ["kms:Encrypt", "kms:Decrypt"], Resource: "*"}]}
        state: present
      register: policy
    - amazon.aws.iam_group:
        name: ansible-writers
        managed_policies: ["{{ policy.policy.arn }}"]
        state: present
    - amazon.aws.iam_user:
        name: ansible-app
        managed_policies: ["{{ policy.policy.arn }}"]
        boundary: "{{ policy.policy.arn }}"
        tags: {team: payroll}
        state: present
    - amazon.aws.iam_group:
        name: ansible-writers
        users: [ansible-app]
        state: present
    - amazon.aws.iam_policy:
        iam_type: user
        iam_name: ansible-app
        policy_name: own
        policy_json: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "kms:Encrypt", Resource: "*"}]}
        state: present
    - amazon.aws.iam_role:
        name: ansible-job
        assume_role_policy_document: {Version: "2012-10-17", Statement: [{Effect: Allow, Action: "sts:AssumeRole", Principal: {AWS: "arn:aws:iam::111122223333:root"}}]}
        managed_policies: ["{{ policy.policy.arn }}"]
        create_instance_profile: false
        tags: {team: payroll}
        state: present
    - amazon.aws.kms_key:
        alias: ansible-key
        description: by ansible
        tags: {team: payroll}
        enable_key_rotation: true
        grants:
          - name: job
            grantee_principal: "arn:aws:iam::111122223333:role/ansible-job"
            operations: [Encrypt, Decrypt]
        state: present
    - amazon.aws.iam_user_info: {name: ansible-app}
    - amazon.aws.iam_role_info: {name: ansible-job}
    - amazon.aws.kms_key_info: {alias: ansible-key}
    # Without an id, the module creates a new access key on every run.
    - amazon.aws.iam_access_key_info: {user_name: ansible-app}
      register: made
    - amazon.aws.iam_access_key:
        user_name: ansible-app
        id: "{{ made.access_keys[0].access_key_id | default(omit) }}"
        active: false
      no_log: true
