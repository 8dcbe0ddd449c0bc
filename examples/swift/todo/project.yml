# `xcodegen` makes Todo.xcodeproj from this.
name: Todo
options:
  bundleIdPrefix: io.quorumlite
packages:
  TodoData: { path: . }
targets:
  Todo:
    type: application
    platform: iOS
    deploymentTarget: "17.0"
    sources: [App]
    dependencies:
      - package: TodoData
    scheme: {}
    settings:
      SWIFT_VERSION: "6.0"
      MARKETING_VERSION: "1"
      CURRENT_PROJECT_VERSION: "1"
      ASSETCATALOG_COMPILER_APPICON_NAME: ""
      GENERATE_INFOPLIST_FILE: true
      INFOPLIST_KEY_UILaunchScreen_Generation: true
      INFOPLIST_KEY_NSLocalNetworkUsageDescription: Connects to to-do servers on your network.
