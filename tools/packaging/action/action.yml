name: Set up Rutter
description: Installs the program rutter, which gives tests a Kubernetes-compatible cluster.
inputs:
  from:
    description: The address of a release's files. The default is the release of this action's tag.
    default: ""
  envtest:
    description: With true, KUBEBUILDER_ASSETS is set, so that envtest starts Rutter.
    default: "false"
runs:
  using: composite
  steps:
    - shell: bash
      run: '"$GITHUB_ACTION_PATH/install"'
      env:
        FROM: ${{ inputs.from }}
        ENVTEST: ${{ inputs.envtest }}
        REPOSITORY: ${{ github.action_repository || github.repository }}
