<ruleset name="redis-lock" xmlns="http://pmd.sourceforge.net/ruleset/2.0.0">
  <description>PMD's standard rules.</description>
  <rule ref="rulesets/java/quickstart.xml">
    <!-- Threads share the state of a lock. -->
    <exclude name="AvoidUsingVolatile"/>
    <!-- It hides a null that should fail. -->
    <exclude name="LiteralsFirstInComparisons"/>
    <!-- Only failures are logged, where the cost does not matter. -->
    <exclude name="GuardLogStatement"/>
  </rule>
</ruleset>
