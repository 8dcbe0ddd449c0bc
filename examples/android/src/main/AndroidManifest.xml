<?xml version="1.0" encoding="utf-8"?>
<manifest xmlns:android="http://schemas.android.com/apk/res/android">
  <application
      android:name=".TodoApplication"
      android:allowBackup="false"
      android:label="To-do"
      android:theme="@android:style/Theme.Material.Light.NoActionBar">
    <activity android:name=".TodoActivity" android:exported="true">
      <intent-filter>
        <action android:name="android.intent.action.MAIN" />
        <category android:name="android.intent.category.LAUNCHER" />
      </intent-filter>
    </activity>
  </application>
</manifest>
